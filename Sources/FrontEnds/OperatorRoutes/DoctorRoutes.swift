import AccessPolicy
import Certificates
import ClusterAPI
import Diagnosis
import Doctor
import HTTPAPI
import NIOCore
import Units

/// `/v1/operator/doctor`, a route of our own, and the route by which nodes collect its facts.
public struct DoctorRoutes: Sendable {
    private let doctor: any DoctorAPI

    public init(_ doctor: any DoctorAPI) { self.doctor = doctor }

    public var all: [Route] {
        [
            Route(.get, "/v1/operator/doctor", self.report, of: .operator, needs: .free, answeredBy: .thisNode),
            Route(
                .get, NodePath.doctor, self.facts, of: .status, needs: .agents, answeredBy: .thisNodeAlsoForAgents,
                audit: .internalCall),
            Route(
                .put, NodePath.doctor, self.notice, of: .status, needs: .agents, answeredBy: .thisNodeAlsoForAgents,
                audit: .internalCall),
        ]
    }

    /// The handler checks the token itself. The pipeline would wait for a leader, or for the agent's server.
    private func report(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let verdict: Result<Caller, AccessRefusal>? = await api.callers.verdict(
            request.token, from: request.tokenSender, within: .milliseconds(700))
        var caller: Caller?
        switch verdict {
        case .success(let known):
            caller = known
            api.uses?.note(.read(.operator), by: known, at: nil, from: "")
        case .failure(let refusal):
            return try await self.reportForRecovery(api, request, otherwise: refusal)
        case nil: break
        }
        let seen: Observations = await self.doctor.observe(
            token: api.usedToken(of: request), from: request.tokenSender, caller: caller)
        if caller != nil || seen.answers.contains(where: { $0.examination != nil }) {
            return Self.response(Report(seen), request)
        }
        if let refusal = seen.answers.lazy.compactMap(\.refusal).first { throw APIError(AccessRefusal(refusal)) }
        guard let report = Report(forStranger: seen) else {
            throw APIError(503, "no server has checked the token in time: try again")
        }
        return Self.response(report, request)
    }

    /// The node's recovery token stands in for all others while there is no leader.
    private func reportForRecovery(
        _ api: HTTPAPI, _ request: APIRequest, otherwise refusal: AccessRefusal
    ) async throws(APIError) -> APIResponse {
        guard let caller = api.callers.known(request.token), caller.kind == .recovery else { throw APIError(refusal) }
        // The servers don't get this secret.
        let seen: Observations = await self.doctor.observe(token: "", from: .unknown, caller: caller)
        guard Report(forStranger: seen) != nil else { throw APIError(refusal) }
        return Self.response(Report(seen), request)
    }

    private static func response(_ report: Report, _ request: APIRequest) -> APIResponse {
        .json(request, capacity: 2_048) { report.write(to: &$0) }
    }

    // MARK: - Between nodes

    private func examiner(_ request: APIRequest) throws(APIError) -> Examiner {
        guard request.isFromAgent, let examiner = self.doctor.examiner else {
            throw APIError(403, "only agents can use this route")
        }
        return examiner
    }

    private func facts(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let examiner: Examiner = try self.examiner(request)
        let answer: ServerAnswer =
            request.query.has(DoctorQuestions.examine)
            ? await examiner.answer(token: request.token, from: request.tokenSender) : ServerAnswer(examiner.standing)
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(answer)))
    }

    private func notice(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let examiner: Examiner = try self.examiner(request)
        guard let agent = request.origin, let notice = AgentNotice(bytes: request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not the notice of an agent")
        }
        examiner.record(notice, of: agent)
        return .bool(request, true)
    }
}
