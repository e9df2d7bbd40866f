import AWS
import Backups
import Units

extension AgentConfiguration {
    private static let block = "snapshot_agent"

    /// `snapshot_agent { … }`, with the keys of Consul's program of that name. What that program accepts is at most a warning
    /// here, so that its files work.
    mutating func readBackups(_ reader: ConfigurationReader, _ machine: Machine) throws(AgentConfigurationError) {
        guard reader.tree.value(at: Self.block) != nil else { return }
        func warn(_ key: String, _ why: String) {
            self.warnings.append("\(reader.origins[key].map { "\($0): " } ?? "")\(key) has no effect: \(why)")
        }
        let (intervalKey, retainKey) = ("\(Self.block).snapshot.interval", "\(Self.block).snapshot.retain")
        let (interval, retain) = (try reader.duration(intervalKey), try reader.count(retainKey))
        if let interval, interval != .zero, interval < .seconds(1) || interval > .seconds(366 * 86_400) {
            throw .invalid(key: intervalKey, why: "must be from 1s to a year, or 0 for no backups", place: nil)
        }
        if let retain, retain < 0 {
            throw .invalid(key: retainKey, why: "must be the number of backups to keep, or 0 to keep all", place: nil)
        }
        var places: [(key: String, place: BackupPlace)] = []
        for (key, block) in Self.destinations("aws_storage", reader) {
            if let location = try Self.bucket(block, key) { places.append((key, .s3(location))) }
        }
        for (key, block) in Self.destinations("local_storage", reader) {
            guard let path = block.text("path") else { continue }
            if path.hasPrefix(S3Location.scheme) {
                throw .invalid(key: "\(key).path", why: "must be a directory; for S3, use aws_storage", place: nil)
            }
            places.append((key, .folder(path.hasPrefix("/") ? path : "\(machine.workingDirectory)/\(path)")))
        }
        self.backupPlace = places.first?.place
        guard self.server else { return warn(Self.block, "only servers make backups") }
        guard let first = places.first else {
            return warn(Self.block, "name a directory in local_storage.path, or a bucket in aws_storage.s3_bucket")
        }
        if interval == .zero { return warn(Self.block, "its interval is 0; serai snapshot save makes one backup") }
        for other in places.dropFirst() { warn(other.key, "backups go to one place, \(first.place)") }
        var schedule = BackupSchedule(place: first.place)
        schedule.interval = interval ?? schedule.interval
        schedule.retain = retain ?? schedule.retain
        self.backups = schedule
    }

    /// Newer versions of Consul have lists of these blocks in `backup_destinations`.
    private static func destinations(_ name: String, _ reader: ConfigurationReader) -> [(String, ConfigurationReader)] {
        ["\(self.block).\(name)", "\(self.block).backup_destinations.\(name)"].flatMap { key in
            guard let value = reader.tree.value(at: key) else { return [(String, ConfigurationReader)]() }
            let blocks = if case .list(let items) = value { items } else { [value] }
            return blocks.map { block in
                var own = ConfigurationReader()
                own.lay(block)
                return (key, own)
            }
        }
    }

    /// Nil for a block whose values are all empty or defaults, as in templates.
    private static func bucket(_ block: ConfigurationReader, _ key: String) throws(AgentConfigurationError)
        -> S3Location?
    {
        guard let bucket = block.text("s3_bucket") else { return nil }
        var folder = "consul-snapshot"
        if case .text(let text)? = block.tree.value(at: "s3_key_prefix") { folder = text }
        guard var location = S3Location(bucket: bucket, folder: folder) else {
            let why = "must be the name of a bucket, without s3:// or a path; s3_key_prefix takes the path"
            throw .invalid(key: "\(key).s3_bucket", why: why, place: nil)
        }
        for name in ["s3_region", "s3_endpoint"] {
            guard let text = block.text(name) else { continue }
            do throws(AWSError) {
                if name == "s3_region" {
                    try location.set(region: text, from: "its value")
                } else {
                    try location.set(endpoint: text, from: "its value")
                }
            } catch {
                throw .invalid(key: "\(key).\(name)", why: error.description, place: nil)
            }
        }
        let given = ["access_key_id", "secret_access_key", "session_token"].map { block.text($0) }
        location.credentials = AWSCredentials(id: given[0], secret: given[1], token: given[2])
        if location.credentials == nil, given.contains(where: { $0 != nil }) {
            throw .invalid(key: key, why: "needs both access_key_id and secret_access_key, or neither", place: nil)
        }
        location.forcesPathStyle = block.flag("s3_force_path_style") ?? false
        if block.flag("s3_server_side_encryption") == true { location.encryption = .byS3 }
        if block.flag("s3_enable_kms") ?? (block.text("s3_kms_key") != nil) {
            location.encryption = .byKMS(key: block.text("s3_kms_key"))
        }
        return location
    }
}

extension ConfigurationKeys {
    static let backups: [ConfigurationKey] = ownBackupKeys + consulBackupKeys

    private static let ownBackupKeys: [ConfigurationKey] = [
        .live(
            "snapshot_agent.snapshot.interval", .duration, default: "`1h`",
            "time between two [scheduled backups](../guides/backups.md#make-backups-on-a-schedule) of the cluster"),
        .live("snapshot_agent.snapshot.retain", .count, default: "30", "how many of them stay; 0 keeps all"),
        .live("snapshot_agent.local_storage.path", .text, "the directory for them; created if missing"),
        .live("snapshot_agent.aws_storage.s3_bucket", .text, "the [bucket](../guides/backups.md#into-s3) for them"),
        .live(
            "snapshot_agent.aws_storage.s3_key_prefix", .text, default: "`consul-snapshot`",
            "the key prefix in the bucket"),
        .live("snapshot_agent.aws_storage.s3_region", .text, default: "that of the machine", "its region"),
        .live("snapshot_agent.aws_storage.s3_endpoint", .text, "the URL of another store with the API of S3"),
        .live(
            "snapshot_agent.aws_storage.s3_force_path_style", .flag, default: "false",
            "puts the bucket into the path of requests, not into the host's name"),
        .live("snapshot_agent.aws_storage.access_key_id", .text, default: "that of the machine", "a key of AWS"),
        .live("snapshot_agent.aws_storage.secret_access_key", .text, "its secret"),
        .live("snapshot_agent.aws_storage.session_token", .text, "its token, if it is temporary"),
        .live(
            "snapshot_agent.aws_storage.s3_server_side_encryption", .flag, default: "false",
            "asks S3 to encrypt with its own keys"),
        .live("snapshot_agent.aws_storage.s3_enable_kms", .flag, default: "false", "asks S3 to encrypt with KMS"),
        .live("snapshot_agent.aws_storage.s3_kms_key", .text, default: "the account's", "the key in KMS"),
        .live(
            "snapshot_agent.backup_destinations.local_storage", .blocks("snapshot_agent.local_storage"),
            "the same as `snapshot_agent.local_storage`"),
        .live(
            "snapshot_agent.backup_destinations.aws_storage", .blocks("snapshot_agent.aws_storage"),
            "the same as `snapshot_agent.aws_storage`"),
    ]

    private static let consulBackupKeys: [ConfigurationKey] = [
        (
            "http_addr token token_file datacenter ca_file ca_path cert_file key_file tls_server_name license_path login log "
                + "snapshot.stale snapshot.service snapshot.deregister_after snapshot.lock_key snapshot.max_failures "
                + "snapshot.local_scratch_path",
            "the servers make backups themselves, without another program"
        ),
        (
            "azure_blob_storage google_storage backup_destinations.azure_blob_storage backup_destinations.google_storage",
            "backups go to a directory or to S3"
        ),
        ("aws_storage.s3_static_snapshot_name", "each backup has a name of its own"),
        ("aws_storage.s3_canned_acl", "the bucket's policy decides who may read backups"),
    ].flatMap { (names: String, why: String) in
        names.split(separator: " ").map { ConfigurationKey.ignored("snapshot_agent.\($0)", why) }
    }
}
