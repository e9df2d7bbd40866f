import Certificates
import Units

extension MeshCertificateManager {
    public func want(_ names: [String], inLeafOf service: String) async {
        let name = service.asciiLowercased
        if self.entries[name]?.names ?? [] == names { return }
        self.beUsed()
        self.use(name)
        self.entries[name]?.names = names
        self.entries[name]?.shortages = 0
        self.renewIfShort(name)
        self.askForDue()
    }

    /// The servers decide which names a service may have. A server leaves names out if it does not know the config entry yet.
    /// So the manager asks again at once, then after 2 s, 4 s and so on, up to an hour.
    func renewIfShort(_ name: String) {
        guard let entry = self.entries[name], let cached = entry.cached, !entry.names.isEmpty,
            !Set(entry.names).isSubset(of: cached.leaf.hostNames)
        else { return }
        let pause = entry.shortages == 0 ? 0 : min(3600, Int64(1) << Int64(min(entry.shortages, 12)))
        self.entries[name]?.shortages += 1
        self.entries[name]?.cached?.renewAt = min(cached.renewAt, self.clock().adding(seconds: pause))
    }
}
