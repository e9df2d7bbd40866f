import DNSServer
import NIOCore
import Units

/// The type of a key, the property that gets its value, and the rule for that value, as in
/// `.count(\.performance.eventLoops, .range(1...1024))`. Without the key, the property keeps its default.
struct ConfigurationSetting: Sendable {
    typealias Property<Value> = WritableKeyPath<AgentConfiguration, Value> & Sendable

    /// One key in what the user has written.
    struct Input {
        var reader: ConfigurationReader
        var key: String
        var machine: AgentConfiguration.Machine

        func invalid(_ why: String) -> AgentConfigurationError { .invalid(key: self.key, why: why, place: nil) }
    }

    let shape: ConfigurationShape
    let store: @Sendable (Input, inout AgentConfiguration) throws(AgentConfigurationError) -> Void
    /// Says how the property breaks the rule. It is called after all keys are stored.
    let complaint: @Sendable (AgentConfiguration) -> String?

    /// - Parameter read: returns nil to keep the default.
    private static func reading<Value: Sendable>(
        _ shape: ConfigurationShape, _ property: Property<Value>, _ rule: ConfigurationRule<Value>? = nil,
        _ read: @escaping @Sendable (Input) throws(AgentConfigurationError) -> Value?
    ) -> Self {
        Self(
            shape: shape,
            store: { input, configuration throws(AgentConfigurationError) in
                if let value = try read(input) { configuration[keyPath: property] = value }
            },
            complaint: { rule?.complaint($0[keyPath: property]) })
    }
}

// MARK: flags and numbers

extension ConfigurationSetting {
    static func flag(_ property: Property<Bool>) -> Self {
        self.reading(.flag, property) { $0.reader.flag($0.key) }
    }

    /// The property says the opposite of the key.
    static func negatedFlag(_ property: Property<Bool>) -> Self {
        self.reading(.flag, property) { input in input.reader.flag(input.key).map { !$0 } }
    }

    static func count(_ property: Property<Int>, _ rule: ConfigurationRule<Int>? = nil) -> Self {
        self.count(property, rule, as: { $0 })
    }

    static func count<Value: Sendable>(
        _ property: Property<Value>, _ rule: ConfigurationRule<Value>? = nil,
        as convert: @escaping @Sendable (Int) -> Value
    ) -> Self {
        self.reading(.count, property, rule) { input throws(AgentConfigurationError) in
            try input.reader.count(input.key).map(convert)
        }
    }

    static func number(_ property: Property<Double>) -> Self {
        self.reading(.number, property) { $0.reader.number($0.key) }
    }

    static func bytes(_ property: Property<ByteCount>, _ rule: ConfigurationRule<Int>) -> Self {
        self.count(property, ConfigurationRule { rule.complaint($0.rawValue) }, as: { ByteCount($0) })
    }

    /// A number outside the property's range becomes the nearest one within it.
    static func clamped(_ property: Property<UInt32>) -> Self { self.count(property, as: { UInt32(clamping: $0) }) }

    static func unsigned(_ property: Property<UInt64>) -> Self {
        self.reading(.count, property) { input throws(AgentConfigurationError) in
            guard let count = try input.reader.count(input.key) else { return nil }
            if let why = ConfigurationRule.notNegative.complaint(count) { throw input.invalid(why) }
            return UInt64(count)
        }
    }
}

// MARK: durations

extension ConfigurationSetting {
    static func duration(_ property: Property<Nanoseconds>, _ rule: ConfigurationRule<Nanoseconds>? = nil) -> Self {
        self.reading(.duration, property, rule) { input throws(AgentConfigurationError) in
            try input.reader.duration(input.key)
        }
    }

    /// Zero means the default, as it does for some of Consul's keys.
    static func durationUnlessZero(_ property: Property<Nanoseconds>) -> Self {
        self.reading(.duration, property) { input throws(AgentConfigurationError) in
            try input.reader.duration(input.key).flatMap { $0 == .zero ? nil : $0 }
        }
    }

    /// A minimum for other durations. Zero turns it off, with a warning.
    static func lowerLimit(_ property: Property<Nanoseconds>) -> Self {
        Self(
            shape: .duration,
            store: { input, configuration throws(AgentConfigurationError) in
                guard let limit = try input.reader.duration(input.key) else { return }
                configuration[keyPath: property] = limit
                if limit == .zero { configuration.warnings.append("\(input.key) is 0, so no minimum applies") }
            }, complaint: { _ in nil })
    }

    /// A duration that is kept in whole seconds.
    static func seconds<Value: FixedWidthInteger & Sendable>(_ property: Property<Value>) -> Self {
        self.reading(.duration, property) { input throws(AgentConfigurationError) in
            try input.reader.duration(input.key).map { Value(clamping: $0.wholeSeconds) }
        }
    }

    /// Durations in whole seconds, by names in lower case.
    static func secondsByName(_ property: Property<[String: UInt32]>) -> Self {
        self.reading(.textMap, property) { input throws(AgentConfigurationError) in
            var found: [String: UInt32] = [:]
            for (name, text) in input.reader.textMap(input.key).sorted(by: { $0.key < $1.key }) {
                guard let time = GoDuration.parse(text) else {
                    throw .invalid(key: "\(input.key).\(name)", why: GoDuration.complaint(text), place: nil)
                }
                found[name.lowercased()] = UInt32(clamping: time.wholeSeconds)
            }
            return found
        }
    }
}

extension Nanoseconds {
    fileprivate var wholeSeconds: UInt64 { self.rawValue / 1_000_000_000 }
}

// MARK: texts

extension ConfigurationSetting {
    static func text(_ property: Property<String>, _ rule: ConfigurationRule<String>? = nil) -> Self {
        self.text(property, rule, as: { $0 })
    }

    static func text<Value: Sendable>(
        _ property: Property<Value>, _ rule: ConfigurationRule<Value>? = nil,
        as convert: @escaping @Sendable (String) -> Value
    ) -> Self {
        self.reading(.text, property, rule) { $0.reader.text($0.key).map(convert) }
    }

    static func secret(_ property: Property<Secret>) -> Self { self.text(property, as: { Secret($0) }) }

    static func optionalText(_ property: Property<String?>) -> Self { self.text(property, as: { $0 }) }

    /// One part of a domain name. It is kept in lower case.
    static func label(_ property: Property<String?>) -> Self {
        self.reading(.text, property) { input throws(AgentConfigurationError) -> String?? in
            guard let text = input.reader.text(input.key) else { return .none }
            if let why = ConfigurationRule.label.complaint(text) { throw input.invalid(why) }
            return text.lowercased()
        }
    }

    /// One of a few words.
    /// - Parameter words: these words for the error, such as `allow or deny`.
    static func choice<Value: RawRepresentable<String> & Sendable>(
        _ property: Property<Value>, _ words: String,
        parse: @escaping @Sendable (String) -> Value? = { Value(rawValue: $0) }
    ) -> Self {
        self.reading(.text, property) { input throws(AgentConfigurationError) in
            guard let text = input.reader.text(input.key) else { return nil }
            guard let value = parse(text) else { throw input.invalid("must be \(words), not \(text)") }
            return value
        }
    }

    static func texts(_ property: Property<[String]>, _ rule: ConfigurationRule<[String]>? = nil) -> Self {
        self.texts(property, rule, as: { $0 })
    }

    static func texts<Value: Sendable>(
        _ property: Property<Value>, _ rule: ConfigurationRule<Value>? = nil,
        as convert: @escaping @Sendable ([String]) -> Value
    ) -> Self {
        self.reading(.texts, property, rule) { input in
            let texts = input.reader.texts(input.key)
            return texts.isEmpty ? nil : convert(texts)
        }
    }

    static func textMap(
        _ property: Property<[String: String]>, _ rule: ConfigurationRule<[String: String]>? = nil
    ) -> Self {
        self.textMap(property, rule, as: { $0 })
    }

    static func textMap<Value: Sendable>(
        _ property: Property<Value>, _ rule: ConfigurationRule<Value>? = nil,
        as convert: @escaping @Sendable ([String: String]) -> Value
    ) -> Self {
        self.reading(.textMap, property, rule) { input in
            let pairs = input.reader.textMap(input.key)
            return pairs.isEmpty ? nil : convert(pairs)
        }
    }

    /// HTTP headers, sorted by name.
    static func headers(_ property: Property<[(name: String, value: String)]>) -> Self {
        self.textMap(property, .headers) { pairs in pairs.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }
    }
}

// MARK: ports, addresses and domains

extension ConfigurationSetting {
    /// 0 and negative numbers turn the port off: the property is then nil.
    static func port(_ property: Property<Int?>) -> Self {
        self.reading(.count, property) { input throws(AgentConfigurationError) -> Int?? in
            guard let number = try input.reader.count(input.key) else { return .none }
            return .some(try input.port(number))
        }
    }

    static func requiredPort(_ property: Property<Int>) -> Self {
        self.reading(.count, property) { input throws(AgentConfigurationError) in
            guard let number = try input.reader.count(input.key) else { return nil }
            guard let port = try input.port(number) else { throw input.invalid("can't be turned off") }
            return port
        }
    }

    /// Addresses separated by spaces. They may contain templates.
    static func addresses(_ property: Property<[String]>) -> Self {
        self.reading(.text, property) { input throws(AgentConfigurationError) in try input.addresses() }
    }

    /// One address, or a template that matches one.
    static func address(_ property: Property<String>) -> Self {
        self.reading(.text, property) { input throws(AgentConfigurationError) in
            guard let all = try input.addresses() else { return nil }
            guard all.count == 1 else { throw input.invalid("must be one address, not \(all.joined(separator: ", "))") }
            return all[0]
        }
    }

    /// One address or a template, for the node's `tagged_addresses`.
    static func taggedAddress(_ tag: String) -> Self {
        Self(
            shape: .text,
            store: { input, configuration throws(AgentConfigurationError) in
                guard let text = input.reader.text(input.key), !text.isEmpty else { return }
                // Machines share their files, so one without such an address must still start.
                let found: [String] = ((try? input.addresses()) ?? []).filter {
                    IPAddress($0) != nil && (tag == "wan" || $0.contains(":") == tag.hasSuffix("6"))
                }
                if let address = found.first, tag.hasPrefix("wan") {
                    configuration.wanAddresses[tag] = address
                } else if let address = found.first {
                    configuration.taggedAddresses[tag] = address
                } else {
                    let wanted: String = tag == "wan" ? "IP address" : "address of that family"
                    configuration.warnings.append("\(input.key) has no effect: it names no \(wanted)")
                }
            }, complaint: { _ in nil })
    }

    /// Hosts or templates, also several in one text. They are appended to the property.
    static func servers(_ property: Property<[String]>, _ rule: ConfigurationRule<[String]>? = nil) -> Self {
        Self(
            shape: .texts,
            store: { input, configuration throws(AgentConfigurationError) in
                for text in input.reader.texts(input.key) {
                    let isTemplate = SocketTemplates.isTemplate(text) && !text.prefix { $0 != "{" }.contains("=")
                    let hosts = isTemplate ? try input.expanded(text) : text
                    configuration[keyPath: property] +=
                        !isTemplate && text.contains("=")
                        ? [text] : hosts.split(whereSeparator: \.isWhitespace).map(String.init)
                }
            },
            complaint: { rule?.complaint($0[keyPath: property]) })
    }

    /// DNS servers. A host name is replaced with its current address.
    static func recursors(_ property: Property<[DNSRecursor]>) -> Self {
        self.reading(.texts, property) { input throws(AgentConfigurationError) in
            try input.reader.texts(input.key).map { text throws(AgentConfigurationError) in try input.recursor(text) }
        }
    }

    /// A domain name. It is kept in lower case and without the trailing dot.
    static func domain(_ property: Property<String>, _ rule: ConfigurationRule<String>) -> Self {
        self.text(property, rule) { text in
            var domain = text.lowercased()
            while domain.hasSuffix(".") { domain.removeLast() }
            return domain
        }
    }
}

extension ConfigurationSetting.Input {
    /// Nil for a port that is turned off.
    fileprivate func port(_ number: Int) throws(AgentConfigurationError) -> Int? {
        if number <= 0 { return nil }
        guard (1...65_535).contains(number) else {
            throw self.invalid("must be a port from 1 to 65535, or -1 to turn it off, not \(number)")
        }
        return number
    }

    /// Nil when the key is missing.
    fileprivate func addresses() throws(AgentConfigurationError) -> [String]? {
        guard let text = self.reader.text(self.key) else { return nil }
        let all = try self.expanded(text).split(whereSeparator: \.isWhitespace).map {
            String($0.hasPrefix("[") && $0.hasSuffix("]") ? $0.dropFirst().dropLast() : $0)
        }
        if all.isEmpty { throw self.invalid("\(text) matches no address of this machine") }
        return all
    }

    fileprivate func expanded(_ text: String) throws(AgentConfigurationError) -> String {
        do throws(SocketTemplates.Failure) {
            return SocketTemplates.isTemplate(text)
                ? try SocketTemplates(interfaces: self.machine.interfaces).expanded(text) : text
        } catch {
            throw self.invalid(error.text)
        }
    }

    fileprivate func recursor(_ written: String) throws(AgentConfigurationError) -> DNSRecursor {
        var text = try self.expanded(written)
        if text.isEmpty, !written.isEmpty { throw self.invalid("the template \(written) finds no address") }
        if DNSRecursor(text) == nil, let (host, port) = HostAndPort.parse(text, defaultPort: 53),
            let address = (try? SocketAddress.makeAddressResolvingHost(host, port: port))?.ipAddress
        {
            text = address.contains(":") ? "[\(address)]:\(port)" : "\(address):\(port)"
        }
        guard let recursor = DNSRecursor(text) else {
            throw self.invalid("must be addresses or known hosts, with or without a port, not \(text)")
        }
        return recursor
    }
}
