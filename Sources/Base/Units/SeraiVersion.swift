/// Serai's own version. Clients of Consul see a release of Consul in its place, because they enable features by it.
public enum SeraiVersion {
    /// The newest release in CHANGELOG.md. `+dev` marks a program that has changed since. The number after it rises
    /// when users have got such a program, so that `serai doctor` sees an unfinished upgrade.
    public static let number: String = "0.6.0+dev"
    /// The release of Consul that clients see.
    public static let ofConsul: String = "1.22.1"
    /// Each node writes its version under this key of its metadata. Releases up to 0.3.0 write none.
    public static let metaKey: String = "serai-version"
    /// The key of the version in the tags of a member.
    public static let memberTag: String = "serai_version"
}
