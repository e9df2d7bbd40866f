import APIModel
import HealthChecks
import Protocol
import Units

/// An action for the shell. At most one `store`, one `report`, and one `readCatalog` or `propose` are open at a time: the next one
/// follows after the result of the previous one.
public enum AgentDirective: Sendable {
    /// Write these changes to the agent's disk in order, either all or none. Then call `stored`.
    case store([StoredChange])
    /// Note the new expiry of a TTL check beside its stored report. It needs no disk sync, and has no result.
    case renew(id: String, StoredRenewal)
    /// Read this node's rows in the catalog. Then call `catalogRead` or `catalogNotRead`.
    case readCatalog
    /// Write this command to the catalog. Then call `proposed`.
    case propose(LogCommand, RegistrationToken?)
    /// Send the servers these outputs, without using the log. Then call `reported`.
    case report([PeerCheckOutput])
    /// Start this check, and stop an earlier runner with the same id. Pass each result to `checked`, with this `run`.
    case startCheck(id: String, run: UInt64, CheckTask)
    case stopCheck(id: String)
    /// Answer the caller with this token. The error is nil if the request succeeded. Each token gets one answer.
    case answer(token: UInt64, LocalAgentError?)
    /// The state has a new generation. Wake everyone who waits for one.
    case publish
    case trace(AgentEvent)
}

/// How a check gets its status.
public enum CheckTask: Sendable {
    case probe(CheckPlan, firstDelay: Nanoseconds)
    /// Follow the health of another node, or of a service there. The definition names them.
    case follow(CheckDefinition)
}

/// A requested change. It is checked when its turn comes, because earlier requests may affect it.
public enum AgentRequest: Sendable {
    /// `replacesChecks`: also removes checks of the service that are not in the definition.
    case putService(ServiceDefinition, replacesChecks: Bool, configured: Bool)
    case putCheck(CheckDefinition, configured: Bool)
    /// Removes the service, its checks and its sidecar.
    case removeService(String)
    case removeCheck(String)
    /// Sets or removes the check `_service_maintenance:<id>`. An empty `reason` means the default text. `token` writes the check
    /// to the catalog; "" to use the service's own, which may have ended.
    case maintainService(String, enabled: Bool, reason: String, token: String = "")
    /// Sets or removes the check `_node_maintenance`.
    case maintainNode(enabled: Bool, reason: String)
    /// Removes services that were in an earlier configuration but not in the current one.
    case removeConfiguredServices(except: Set<ByteKey>)
    case removeConfiguredChecks(except: Set<ByteKey>)
    /// Removes the first service that was critical for too long. The next one follows afterwards.
    case removeOverdueService
}

/// An event for the log file.
public enum AgentEvent: Sendable, Equatable {
    case catalogNotRead(reason: String)
    case catalogNotWritten(reason: String, retryIn: Nanoseconds, pending: Int)
    /// The catalog has another node with this node's name.
    case nameTaken(reason: String)
    case refused(reason: String)
    case syncedNode
    case synced(RowKey)
    case removed(RowKey)
    case statusChanged(check: String, status: HealthStatus)
    case removesOverdueService(String, check: String)
    case overdueServiceStays(reason: String)
    case rowNotRead(kind: StoredRow.Kind, id: String, reason: String)
    /// Rows that could not be changed on disk. The next start handles them again.
    case notWritten(Leftover, reason: String)
    case outputsRefused(status: Int, reason: String)

    public enum Leftover: Sendable, Equatable {
        case finishedRemovals
        case reports
        case rowsWithoutOwner
    }
}
