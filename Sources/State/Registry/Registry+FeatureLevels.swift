extension Registry {
    /// The feature level of the previous release. All nodes know it, so a leader raises a lower one unasked.
    public static let baseLevel: UInt32 = 7
    /// The feature level of this version. A log, snapshot or backup with a higher one is refused.
    public static let highestLevel: UInt32 = Self.erasingLevel

    /// Why this version can't use the state; nil if it can.
    public var levelComplaint: String? {
        guard self.featureLevel > Self.highestLevel else { return nil }
        return "has feature level \(self.featureLevel), but this version knows only \(Self.highestLevel): "
            + "use the version that has written it, or a later one"
    }
}
