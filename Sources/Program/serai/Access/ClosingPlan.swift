import AccessPolicy
import Files
import FoundationEssentials
import Terminal
import Units

/// The policies and tokens that let through what `default_policy = "deny"` would refuse.
public struct ClosingPlan {
    /// Who gets a policy.
    fileprivate enum Holder: Hashable {
        /// A token that exists.
        case token(String)
        case address(String)
        case programs(node: String)
        case proxies(node: String)
        case services(node: String)
        /// DNS of all nodes.
        case names
        case everybody
    }

    public struct Part {
        fileprivate var holder: Holder
        /// The name of the policy, of its file and of the file with the secret.
        public var name: String
        public var plan: AccessPlan
        /// For whom it is, in words.
        fileprivate var purpose: String
        fileprivate var nodes: [String]
    }

    public private(set) var parts: [Part] = []

    /// - Parameter taken: names of policies that exist, in lower case.
    public init(_ refusals: [DryRunAnswer.Refusal], isForEverybody: Bool, taken: Set<String>) {
        var taken = taken
        let groups = Dictionary(grouping: refusals) { Self.holder($0.use.user, isForEverybody) }
        for (holder, refusals) in groups.sorted(by: { Self.name($0.key) < Self.name($1.key) }) {
            var name = Self.name(holder)
            var number = 2
            while taken.contains(name.lowercased()) {
                name = Self.name(holder) + "-\(number)"
                number += 1
            }
            taken.insert(name.lowercased())
            let nodes = Set(refusals.map(\.use.user.node)).sorted()
            self.parts.append(
                Part(
                    holder: holder, name: name, plan: AccessPlan(refusals.map(\.use)),
                    purpose: Self.purpose(holder, refusals[0]), nodes: nodes))
        }
    }

    private static func holder(_ user: AccessUser, _ isForEverybody: Bool) -> Holder {
        if !user.accessor.isEmpty { return .token(user.accessor) }
        if isForEverybody { return .everybody }
        switch user.interface {
        case .dns: return .names
        case .proxy: return .proxies(node: user.node)
        case .registration: return .services(node: user.node)
        case .http: return user.address.isEmpty ? .programs(node: user.node) : .address(user.address)
        }
    }

    /// Policies have names of letters, digits, `-` and `_`.
    private static func name(_ holder: Holder) -> String {
        let name =
            switch holder {
            case .token(let accessor): "used-by-\(accessor.prefix(8))"
            case .address(let address): "client-\(address)"
            case .programs(let node): "programs-on-\(node)"
            case .proxies(let node): "proxies-on-\(node)"
            case .services(let node): "services-of-\(node)"
            case .names: "dns"
            case .everybody: "without-token"
            }
        let plain = name.unicodeScalars.map { scalar in
            scalar.isASCII && (scalar.properties.isAlphabetic || scalar.properties.numericType != nil)
                || scalar == "-" || scalar == "_" ? Character(scalar) : "-"
        }
        return String(plain.prefix(120))
    }

    private static func purpose(_ holder: Holder, _ refusal: DryRunAnswer.Refusal) -> String {
        let text =
            switch holder {
            case .token, .proxies, .services, .programs: refusal.who
            case .address(let address):
                address + (refusal.services.isEmpty ? "" : " (\(refusal.services.joined(separator: ", "))?)")
            case .names: "DNS of all nodes"
            case .everybody: "requests without a token"
            }
        return text.printable
    }

    // MARK: - Files

    /// - Parameter folder: is created, and must be new or empty.
    public func write(to folder: String) throws {
        let files = FileManager.default
        if let present = try? files.contentsOfDirectory(atPath: folder), !present.isEmpty {
            throw CommandFailure("\(folder) is not empty: name a new directory")
        }
        do {
            try files.createDirectory(
                atPath: folder + "/policies", withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
            for part in self.parts {
                try Data(part.text.utf8).write(to: URL(fileURLWithPath: "\(folder)/policies/\(part.name).hcl"))
            }
            let script = folder + "/apply"
            try Data(self.script.utf8).write(to: URL(fileURLWithPath: script))
            try files.setAttributes([.posixPermissions: 0o700], ofItemAtPath: script)
        } catch {
            throw CommandFailure("Error writing to \(folder): \(UserFiles.reason(error))")
        }
    }

    public func summary(of folder: String) -> String {
        if self.parts.isEmpty { return "Nothing would be refused, so \(folder)/apply does nothing." }
        let rows = self.parts.map { ["  policies/\($0.name).hcl", $0.purpose] }
        return "Written to \(folder):\n" + Output.table(rows)
            + "\n\nRead the policies, then run \(folder)/apply with a management token. It says who needs which token."
    }

    /// The shell script that creates the policies and tokens. It can run again after a failure.
    public var script: String {
        """
        #!/bin/sh
        # Creates the policies in this directory, and tokens for them. Run it with a management token:
        #   CONSUL_HTTP_TOKEN_FILE=management.token \(Shell.word("./apply"))
        # It can run again after a failure. The secrets of new tokens are in the directory tokens.
        set -eu
        umask 077
        here=$(dirname "$0")
        serai=${SERAI:-\(Invocation.programName)}
        mkdir -p "$here/tokens"

        policy() {  # name, description
            "$serai" acl policy read -name "$1" >/dev/null 2>&1 ||
                "$serai" acl policy create -name "$1" -description "$2" -rules "@$here/policies/$1.hcl" >/dev/null
        }

        token() {  # name of the policy, description
            [ -e "$here/tokens/$1.token" ] && return
            cat /proc/sys/kernel/random/uuid >"$here/tokens/$1.new"
            "$serai" acl token create -description "$2" -policy-name "$1" -secret "@$here/tokens/$1.new" >/dev/null
            mv "$here/tokens/$1.new" "$here/tokens/$1.token"
        }

        """ + self.parts.map { "\n" + $0.commands }.joined()
    }
}

extension ClosingPlan.Part {
    /// The policy's file.
    public var text: String {
        let notes = self.plan.notes.map { "# This allows more than was used. \($0.printable)\n" }.joined()
        return "# For \(self.purpose)\n" + notes + self.plan.rules.text
    }

    fileprivate var commands: String {
        let description = Shell.word(self.purpose)
        var lines = ["# \(self.purpose)", "policy \(self.name) \(description)"]
        let secret = "tokens/\(self.name).token"
        switch self.holder {
        case .token(let accessor):
            lines.append(
                "\"$serai\" acl token update -id \(Shell.word(accessor)) -append-policy-name \(self.name) "
                    + ">/dev/null")
        case .everybody:
            lines.insert("# Everybody who reaches a node may do this then.", at: 1)
            lines.append("\"$serai\" acl token update -id anonymous -append-policy-name \(self.name) >/dev/null")
        case .address, .programs:
            lines += self.tokenLines(description, "Give \(secret) to these programs.")
        case .proxies:
            lines += self.tokenLines(description, "Start the proxies again with -token-file \(secret).")
        case .services(let node):
            lines += self.tokenLines(
                description,
                "On \(node): for services in configuration files, set acl.tokens.config_file_service_registration to "
                    + "the secret in \(secret). Register the others again with -token-file.")
        case .names:
            let nodes = self.nodes.joined(separator: ", ")
            lines += self.tokenLines(
                description, "Set acl.tokens.dns to the secret in \(secret) on these nodes: \(nodes)")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private func tokenLines(_ description: String, _ advice: String) -> [String] {
        ["token \(self.name) \(description)", "echo \(Shell.word(advice.printable))"]
    }
}
