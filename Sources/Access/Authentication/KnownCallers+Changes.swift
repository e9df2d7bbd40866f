import ClusterAPI
import Protocol
import Units

// How an agent follows the changes of tokens, policies and roles. A token may end while no client uses it here. Its old rights
// would count again when the servers are lost. So after each change, a server is asked about all tokens in memory and on the disk.
// Only changes of these tokens count, and those of their policies, roles and auth methods.
extension KnownCallers {
    struct Changes {
        var epoch: UInt64 = 0
        /// Counts the histories that this process has seen. The indexes below belong to the present one.
        var history: UInt64 = 0
        /// The index of the last change that a server has reported, and the highest of all.
        var last: UInt64 = 0
        var newest: UInt64 = 0
        /// The last change of any token's rights that a view has told of, the last one that a server was asked about, and the
        /// last one about which it has answered.
        var shown: (index: UInt64, asked: UInt64, answered: UInt64) = (0, 0, 0)
        /// All rights were right after this change, which was in this epoch.
        var checked: (index: UInt64, epoch: UInt64) = (0, 0)
        /// A server has compared all rights with its own in this epoch.
        var verifiedEpoch: UInt64?
        /// The check that is under way: the change that it is for, and the tokens that are left.
        var check: (index: UInt64, epoch: UInt64, rest: ArraySlice<TokenProof>)?

        /// The wait for the next change that a server holds, and whether the lease was renewed since it began.
        var wait: (tokens: Followed, hasSeenRenewal: Bool)?
        /// A server would have reported a change of these tokens until this time.
        var quiet: (tokens: Followed, until: Instant)?
        var needsNewWait: Bool = false

        init() {}

        init(after earlier: Changes) {
            (self.epoch, self.history) = (earlier.epoch + 1, earlier.history + 1)
            self.checked.epoch = self.epoch
        }
    }

    struct Followed {
        /// Nil for all.
        let accessors: Set<String>?

        func contains(_ accessor: String) -> Bool { accessor.isEmpty || self.accessors?.contains(accessor) ?? true }
    }

    /// A request about all tokens. Its answer means nothing in another history.
    public struct Inquiry: Sendable {
        public let request: PeerHTTPRequest
        let history: UInt64
        /// The number of tokens that a wait names.
        var named: Int = 0
        /// See `nextCatchUp`.
        var shown: UInt64 = 0
    }

    /// The request that waits for the next change.
    /// It must end with `heard` or `notHeard`.
    /// - Parameter ofAll: true to hear of new tokens, too.
    public mutating func nextChange(wait: Nanoseconds, ofAll: Bool = false) -> Inquiry {
        let accessors: Set<String>? = ofAll ? nil : self.accessors
        (self.changes.wait, self.changes.needsNewWait) = ((Followed(accessors: accessors), false), false)
        return Inquiry(
            request: CallerQuestions.change(after: self.changes.last, of: accessors, wait: wait),
            history: self.changes.history, named: accessors?.count ?? 0)
    }

    /// True if the wait for the next change must begin again, because it lacks a token, or belongs to another server or history.
    public var needsNewWait: Bool { self.changes.needsNewWait }

    /// True from a change until a server has checked the known tokens.
    var isChecking: Bool { self.changes.checked.epoch != self.epoch }

    /// No server has answered `nextChange`.
    public mutating func notHeard() { self.changes.wait = nil }

    private var proofs: [TokenProof] { self.entries.values.compactMap(\.proof) + (self.stored?.proofs ?? []) }

    private var accessors: Set<String> { Set(self.proofs.map(\.accessor)).subtracting([""]) }

    /// A server that holds the wait would have reported any change. So each renewal of the lease confirms the rights, too. The
    /// first one may have been sent before the wait.
    mutating func note(_ renewal: LeaseRenewal) {
        self.changes.shown.asked = self.changes.shown.answered
        guard let wait = self.changes.wait else { return }
        self.changes.wait?.hasSeenRenewal = true
        guard wait.hasSeenRenewal else { return }
        let age: UInt64 = min(renewal.serverContact.rawValue, renewal.sent.rawValue)
        self.changes.quiet = (wait.tokens, Instant(nanoseconds: renewal.sent.rawValue - age))
    }

    /// A server has answered `nextChange`.
    /// - Parameter isNewMode: true if access control was switched. All tokens have other rights then.
    /// - Returns: false if it must be asked again after a pause.
    public mutating func heard(_ inquiry: Inquiry, _ answer: PeerHTTPResponse, isNewMode: Bool) -> Bool {
        guard inquiry.history == self.changes.history else { return true }
        self.changes.wait = nil
        if isNewMode { (self.changes.last, self.changes.checked.index, self.changes.check) = (0, 0, nil) }
        guard let index = CallerQuestions.index(in: answer) else { return false }
        self.loss = nil
        if index != self.changes.last { self.beginEpoch(at: index) }
        return true
    }

    /// Some token has got other rights at this index, and a view is about to show later rows. The wait for the change may end
    /// later. The rows would then be shown with the old rights and with the new ones, under one index.
    public mutating func noteChange(at index: UInt64) {
        self.changes.shown.index = max(self.changes.shown.index, index)
    }

    /// True while that change may be one of a known token.
    public var isBehindViews: Bool { self.changes.shown.index > max(self.changes.shown.asked, self.changes.newest) }

    /// All changes of the known tokens up to this index have begun an epoch.
    public var knownThrough: UInt64 { max(self.changes.shown.answered, self.changes.newest) }

    /// The request that tells at once whether it is. It must end with `caughtUp`.
    public func nextCatchUp() -> Inquiry? {
        guard self.isBehindViews else { return nil }
        return Inquiry(
            request: CallerQuestions.change(after: self.changes.last, of: self.accessors, wait: .milliseconds(1)),
            history: self.changes.history, shown: self.changes.shown.index)
    }

    /// - Parameter answer: nil if none came. Stale reads must go on without a server, so only the next renewal of the lease
    ///   lets it be asked again.
    public mutating func caughtUp(_ inquiry: Inquiry, _ answer: PeerHTTPResponse?) {
        guard inquiry.history == self.changes.history else { return }
        self.changes.shown.asked = max(self.changes.shown.asked, inquiry.shown)
        guard let index = answer.flatMap(CallerQuestions.index) else { return }
        self.changes.shown.answered = max(self.changes.shown.answered, inquiry.shown)
        guard index > self.changes.last else { return }
        self.beginEpoch(at: index)
        self.changes.needsNewWait = true
    }

    private mutating func beginEpoch(at index: UInt64) {
        (self.changes.epoch, self.changes.quiet) = (self.changes.epoch + 1, nil)
        (self.changes.last, self.changes.newest) = (index, max(self.changes.newest, index))
    }

    /// The next request that checks the known tokens. Nil at the end of a check, and while nothing has changed since.
    public mutating func nextCheck() -> Inquiry? {
        if self.changes.check == nil, self.changes.checked.epoch != self.epoch {
            self.changes.check = (self.changes.last, self.epoch, Array(Set(self.proofs))[...])
        }
        guard let check = self.changes.check else { return nil }
        if check.rest.isEmpty {
            (self.changes.checked, self.changes.check) = ((check.index, check.epoch), nil)
            self.changes.verifiedEpoch = check.epoch
            return nil
        }
        // A server without a leader has not caught up, so it may report a lower index.
        let rightAt: UInt64 = check.index > self.changes.checked.index ? self.changes.checked.index : 0
        let some: [TokenProof] = Array(check.rest.prefix(TokenProof.mostInQuestion))
        return Inquiry(
            request: CallerQuestions.outdated(some, since: check.index, rightAt: rightAt), history: self.changes.history
        )
    }

    /// A server has answered `nextCheck`.
    /// - Returns: false if it must be asked again after a pause.
    public mutating func checked(_ inquiry: Inquiry, _ answer: PeerHTTPResponse) -> Bool {
        guard inquiry.history == self.changes.history, let check = self.changes.check else { return true }
        if FailureKind(status: answer.status) == .noAccessControl {
            (self.changes.checked.epoch, self.changes.check) = (check.epoch, nil)
            return true
        }
        guard answer.status == 200, let outdated = TokenProof.list([UInt8](answer.body)) else { return false }
        self.changes.check?.rest = check.rest.dropFirst(TokenProof.mostInQuestion)
        if !outdated.isEmpty { self.forget(Set(outdated)) }
        return true
    }

    /// These tokens have ended or have other rights.
    mutating func forget(_ proofs: Set<TokenProof>) {
        self.entries.removeAll { $0.proof.map(proofs.contains) ?? false }
        self.stored?.forget(proofs)
    }
}
