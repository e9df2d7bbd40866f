import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Units

/// `GET /v1/internal/acl/agent`: what this agent's own tokens may do, and whether that is enough for its work.
struct AccessStatusHandlers {
    let agent: any LocalAgentAPI

    private struct Slot {
        var name: String
        var caller: Caller?
        /// Why the token can't be used.
        var failure = ""
        /// The rights that the slot's work needs, but the token does not have.
        var missing: [String] = []
    }

    func status(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard api.callers.isEnabled else { throw APIError(401, "ACL support disabled") }
        let tokens = api.callers.slots.current
        let seesNames: [AccessQuestion] = [.init(.read, .node, .any), .init(.read, .service, .any)]
        var slots = [
            await self.slot("default", tokens.standard.exposed, needs: tokens.dns.isEmpty ? seesNames : [], api)
        ]
        if !tokens.dns.isEmpty { slots.append(await self.slot("dns", tokens.dns.exposed, needs: seesNames, api)) }
        if !tokens.configuredServices.isEmpty {
            slots.append(
                await self.slot("config_file_service_registration", tokens.configuredServices.exposed, needs: [], api))
        }
        var services: [(registration: LocalRegistration, slot: Slot)] = []
        for registration in await self.agent.registrations() {
            let needs = registration.services.map { AccessQuestion.write(.service, $0) }
            services.append((registration, await self.slot(registration.source, registration.token, needs: needs, api)))
        }
        return .json(request) { writer in
            writer.object { writer in
                writer.field("Node", api.cluster.identity.nodeName)
                writer.field("DefaultPolicy", api.defaultPolicy)
                writer.array("Slots", slots) { writer, slot in
                    writer.object { $0.slot(slot.name, slot.caller, slot.failure, slot.missing) }
                }
                writer.array("Services", services) { writer, service in
                    let slot = service.slot
                    writer.object { writer in
                        writer.field("ID", service.registration.id)
                        writer.slot(slot.name, slot.caller, slot.failure, slot.missing)
                        writer.field("Refusal", service.registration.refusal ?? "")
                    }
                }
            }
        }
    }

    private func slot(
        _ name: String, _ secret: String, needs: [AccessQuestion], _ api: HTTPAPI
    ) async -> Slot {
        var slot = Slot(name: name)
        do throws(CallerFailure) {
            let caller = try await api.callers.find(secret)
            slot.caller = caller
            slot.missing = needs.filter { !caller.permits($0) }.map(\.text)
        } catch {
            switch error {
            case .refused(let refusal): slot.failure = refusal.text
            case .unreachable: slot.failure = "no server responds, so the permissions of this token are unknown"
            }
        }
        return slot
    }
}

extension JSONWriter {
    fileprivate mutating func slot(_ name: String, _ caller: Caller?, _ failure: String, _ missing: [String]) {
        self.field("Slot", name)
        self.field("AccessorID", caller?.accessor ?? "")
        self.field("Description", caller?.label ?? "")
        self.key("Grants")
        self.strings(
            caller?.rights.parts.map {
                $0.source.role.isEmpty ? $0.source.name : "\($0.source.name) (role \($0.source.role))"
            }
                ?? [])
        self.field("Missing", missing)
        self.field("Failure", failure)
    }
}
