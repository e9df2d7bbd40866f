import KubeSidecar
import Testing

@Suite struct ListeningSocketsTests {
    @Test(arguments: [
        ("00000000:1F90", "0A", true), ("0501F40A:1F90", "0A", true), ("0100007F:1F90", "0A", false),
        ("00000000:1F91", "0A", false), ("0501F40A:1F90", "01", false),
        ("00000000000000000000000000000000:1F90", "0A", true), ("00000000000000000000000001000000:1F90", "0A", false),
        ("0000000000000000FFFF00000100007F:1F90", "0A", false),
    ])
    func onlyAListenerBeyondLoopbackIsOpen(local: String, state: String, isOpen: Bool) {
        let table = "  sl  local_address rem_address   st\n   0: \(local) 00000000:0000 \(state) 00000000:00000000\n"
        #expect(ListeningSockets.isOpen(8080, in: table) == isOpen)
    }
}
