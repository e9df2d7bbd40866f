import AccessPolicy
import Certificates
import ClusterAPI
import Diagnosis
import FoundationEssentials
import Protocol
import Transport
import Units

/// The doctor of one node, for its routes.
public protocol DoctorAPI: Sendable {
    /// Nil on a client agent.
    var examiner: Examiner? { get }

    /// Asks all servers at once. Takes at most 3 s.
    /// - Parameter caller: nil if this node could not check the token.
    func observe(token: String, from sender: TokenSender, caller: Caller?) async -> Observations
}

/// The doctor of a process that is no whole node.
public struct NoDoctor: DoctorAPI {
    public init() {}

    public var examiner: Examiner? { nil }

    public func observe(token: String, from sender: TokenSender, caller: Caller?) async -> Observations {
        Observations(node: "")
    }
}

/// Collects the facts for a report. It calls each server itself, so it needs neither a leader nor one server in use.
public struct Gatherer: DoctorAPI {
    private let node: any ServerCalling
    private let check: SelfCheck
    public let examiner: Examiner?

    private static let time: Nanoseconds = .seconds(3)
    /// A server that has not even told its standing by then is not waited for.
    private static let shortTime: Nanoseconds = .seconds(2)

    public init(_ node: any ServerCalling, check: SelfCheck, examiner: Examiner?) {
        self.node = node
        self.check = check
        self.examiner = examiner
    }

    public func observe(token: String, from sender: TokenSender, caller: Caller?) async -> Observations {
        async let troubles: [Trouble]? = self.ownTroubles(caller)
        var seen: Observations = .init(node: self.node.identity.nodeName)
        await withTaskGroup(of: (String, Observations.Outcome).self) { group in
            for address in self.node.otherServers { group.addTask { (address, await self.ask(address, token: token)) } }
            if let examiner = self.examiner {
                group.addTask {
                    let answer: ServerAnswer? = await within(Self.time) {
                        await examiner.answer(token: token, from: sender)
                    }
                    return ("", .answered(answer ?? ServerAnswer(examiner.standing)))
                }
            }
            for await (address, outcome) in group { seen.outcomes[address] = outcome }
        }
        seen.troubles = await troubles
        seen.exclusion = self.node.exclusion
        return seen
    }

    private func ownTroubles(_ caller: Caller?) async -> [Trouble]? {
        guard let caller else { return nil }
        return await within(Self.shortTime) { await self.check.troubles().seen(by: caller) }
    }

    /// The short question tells a server that can't be reached from one whose examination takes too long.
    private func ask(_ address: String, token: String) async -> Observations.Outcome {
        let began: Instant = SystemClock.now()
        async let whole: Result<PeerResponse, CallFailure> = self.call(
            DoctorQuestions.examination(token: token), at: address, until: began + Self.time)
        let first: PeerResponse
        switch await self.call(DoctorQuestions.standing, at: address, until: began + Self.shortTime) {
        case .success(let response): first = response
        case .failure(let failure): return .failed(failure)
        }
        let answers: [PeerResponse?] = [try? await whole.get(), first]
        guard
            let answer = answers.lazy.compactMap({ MeshWire.decode(ServerAnswer.self, $0?.http.body ?? .init()) }).first
        else { return .failed(CallFailure(first.error.isEmpty ? "its response can't be read" : first.error)) }
        return .answered(answer)
    }

    /// Tries again if the connection is closed meanwhile, as a client agent does when it searches for a server.
    private func call(
        _ request: PeerRequest, at address: String, until end: Instant, retries: Int = 2
    ) async -> Result<PeerResponse, CallFailure> {
        do throws(TransportError) {
            return .success(try await self.node.call(request, at: address, timeout: end.since(SystemClock.now())))
        } catch {
            let isClosed: Bool = if case .connectionLost = error { true } else { error == .shutDown }
            guard isClosed, retries > 0 else { return .failure(CallFailure(error, of: self.node.identity)) }
            return await self.call(request, at: address, until: end, retries: retries - 1)
        }
    }
}
