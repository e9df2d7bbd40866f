import Sockets
import Testing

struct InternationalNameTests {
    /// The results are those of Python's codec `idna`.
    @Test(arguments: [
        ("Bücher.example", "xn--bcher-kva.example"),
        ("münchen.ü.de.", "xn--mnchen-3ya.xn--tda.de."),
        ("例え.テスト", "xn--r8jz45g.xn--zckzah"),
        ("пример-сайта.рф", "xn----8sbarojrwjdmo.xn--p1ai"),
        ("a_b.example", "a_b.example"),
    ])
    func aNameGetsItsFormForDNS(name: String, expected: String) { #expect(InternationalName.ascii(name) == expected) }
}
