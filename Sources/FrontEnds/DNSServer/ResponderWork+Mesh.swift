import DNSCodec
import MeshPolicy
import Registry
import Units

/// The kinds of names that refer to the mesh.
enum MeshName: Hashable, Sendable {
    case connect, ingress
}

extension ResponderWork {
    mutating func answerMesh(_ service: String, _ name: MeshName) {
        let isLocation = self.question.type == .srv
        let key = AnswerCache.Key.Kind.mesh(name, service: ByteKey(service.asciiLowercased), isLocation: isLocation)
        let prepared = self.prepared(key) { $0.prepare(service, name, isLocation: isLocation) }
        self.answer(prepared, timeToLive: self.settings.timeToLive(ofService: service))
    }

    private func prepare(_ service: String, _ name: MeshName, isLocation: Bool) -> PreparedAnswer {
        let all =
            switch name {
            case .connect: self.registry.meshEndpoints(of: service).value
            case .ingress: self.registry.health(ofGatewaysTo: service).value
            }
        let instances = self.seen(all, of: service).filter {
            $0.status != .critical && (!self.settings.onlyPassing || $0.status == .passing)
        }
        return self.prepareNearest(
            instances, isLocation: isLocation, timeToLive: self.settings.timeToLive(ofService: service))
    }

    /// The virtual address is returned even if no instance is healthy.
    mutating func answerVirtual(_ service: String, port: String?) {
        guard self.isInMesh(service, port: port) else { return self.concludeUnknown() }
        var address: VirtualAddress? = self.registry.virtualAddress(of: service).value
        // Made-up names must add nothing to the log.
        if address == nil, !self.registry.needsVirtualAddress(service) {
            address = self.registry.freeVirtualAddress(for: service)
        }
        guard let address else {
            self.unaddressed = service
            self.code = .serverFailure
            return
        }
        if let record = self.addressRecord(
            address.text, name: self.question.name, timeToLive: self.settings.timeToLive(ofService: service))
        {
            self.answers.append(record)
        }
        self.concludeEmpty()
    }
}

extension ResponderWork {
    private func isInMesh(_ service: String, port: String?) -> Bool {
        let endpoints = self.seen(self.registry.meshEndpoints(of: service).value, of: service)
        if let port { return endpoints.contains { $0.service.meshPort(named: port) != nil } }
        return !endpoints.isEmpty
            || !self.seen(VirtualAddress.entryKinds.compactMap { self.registry.configEntry($0, service).value }).isEmpty
    }
}
