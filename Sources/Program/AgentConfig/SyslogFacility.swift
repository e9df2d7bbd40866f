/// The source of a line for syslog (RFC 5424 §6.2.1).
public enum SyslogFacility: String, Sendable, CaseIterable {
    case kern, user, mail, daemon, auth, syslog, lpr, news, uucp, cron, authpriv, ftp
    case local0, local1, local2, local3, local4, local5, local6, local7

    /// The numbers 12 to 15 have no names.
    public var number: Int {
        let place: Int = Self.allCases.firstIndex(of: self) ?? 0
        return place < 12 ? place : place + 4
    }
}
