import HCL
import MeshPolicy
import Registry
import TestSupport
import Testing
import Units

/// Holds that the API gives back what was written. The entries are made from the tables of fields, so a new field is covered, too.
struct ReadBackTests {
    private func shown(_ entry: ConfigEntry) throws -> HCLValue {
        let stored = try #require(ConfigEntry(entry.document))
        #expect(stored == entry)
        let answer = try HCLDocument.parse(stored.shown(openedKey: stored.privateKey), syntax: .json, file: "answer")
        return HCLValue(.object((answer.fields ?? []).filter { !$0.name.hasSuffix("Index") }))
    }

    @Test(arguments: ConfigEntry.Kind.allCases) func everyFieldComesBackAsItWasWritten(kind: ConfigEntry.Kind) throws {
        var maker = RandomFields(kind: kind)
        for seed in scaled(seeds: UInt64(1)...150) {
            let (written, expected) = maker.entry(seed: seed)
            let entry = try ConfigEntry(unvalidated: written)
            let answer = try self.shown(entry)
            let found = Self.differences(expected, answer, at: kind.rawValue)
            try #require(found.isEmpty, "seed \(seed): \(written.json)")
            // Users change an entry by writing what they have read.
            try #require(try ConfigEntry(unvalidated: answer).document == entry.document, "seed \(seed)")
            // An earlier version reads the whole body in this way when it changes an intention.
            let body = try HCLDocument.parse(entry.document.body, syntax: .json, file: "document")
            try #require(try ConfigEntry(unvalidated: body).body == entry.body, "seed \(seed)")
        }
        let paths = Set(kind.fieldPaths).subtracting(RandomFields.fixed)
        #expect(paths.intersection(maker.empty).intersection(maker.filled).count >= scaled(paths.count))
    }

    /// The fields that the answer has even if nobody wrote them. Consul's Go client can't tell these objects from missing ones.
    /// It always writes the other three fields.
    private static let added: Set<String> = [
        "service-defaults.MeshGateway", "service-defaults.Expose", "proxy-defaults.MeshGateway",
        "proxy-defaults.Expose", "mesh.TransparentProxy", "ingress-gateway.TLS",
        "service-intentions.Sources.Precedence", "service-intentions.Sources.Type",
        "ingress-gateway.Listeners.Protocol",
    ]

    private static func differences(_ expected: HCLValue, _ answer: HCLValue, at path: String) -> [String] {
        switch (expected.content, answer.content) {
        case (.object(let fields), .object(let shown)):
            let zeros: [HCLValue.Content] = [.null, .text(""), .bool(false), .integer(0)]
            let extra = shown.filter { expected[$0.name] == nil && !zeros.contains($0.value.content) }
            return extra.map { "\(path).\($0.name)" }.filter { !Self.added.contains($0) }.map { "\($0) is added" }
                + fields.flatMap { field -> [String] in
                    guard let value = answer[field.name] else { return ["\(path).\(field.name) is missing"] }
                    return Self.differences(field.value, value, at: "\(path).\(field.name)")
                }
        case (.list(let items), .list(let shown)) where items.count == shown.count:
            return zip(items, shown).flatMap { Self.differences($0, $1, at: path) }
        default: return expected.says(answer) ? [] : ["\(path) is \(answer.json), not \(expected.json)"]
        }
    }

    /// Earlier versions read the same document, so its normal form must have neither.
    @Test(
        arguments: [
            (
                #""Kind":"service-defaults","Protocol":"HTTP","Namespace":"default","Destination":{},"Expose":{"Paths":[]}"#,
                #""Kind":"service-defaults","Protocol":"http""#
            ),
            (
                #""Kind":"service-router","Routes":[{"Match":{"HTTP":{"PathExact":"","Methods":["get"]}}}]"#,
                #""Kind":"service-router","Routes":[{"Match":{"HTTP":{"Methods":["GET"]}}}]"#
            ),
            (
                #""Kind":"service-intentions","Sources":[{"Name":"*","Action":"deny","Peer":""},{"Name":"b","Action":"allow","Precedence":1}]"#,
                #""Kind":"service-intentions","Sources":[{"Name":"b","Action":"allow"},{"Name":"*","Action":"deny"}]"#
            ),
            (
                #""Kind":"ingress-gateway","Defaults":{"MaxConnections":0},"Listeners":[{"Port":1,"Protocol":"","Services":[{"Name":"b"}]}]"#,
                #""Kind":"ingress-gateway","Listeners":[{"Port":1,"Protocol":"tcp","Services":[{"Name":"b"}]}]"#
            ),
            (
                #""Kind":"service-resolver","ConnectTimeout":0,"LoadBalancer":{"RingHashConfig":{}}"#,
                #""Kind":"service-resolver""#
            ),
        ])
    func emptyFieldsAndOtherSpellingsChangeOnlyTheAnswer(_ written: String, _ plain: String) throws {
        let (one, other) = (try ConfigEntry(#"{"Name":"a",\#(written)}"#), try ConfigEntry(#"{"Name":"a",\#(plain)}"#))
        #expect(one.text == other.text && one.shown() != other.shown())
        #expect(other.document.body == other.body)
    }

    @Test func aDurationThatAnEarlierVersionHasStoredIsShownAsANumber() throws {
        let body =
            #"{"Kind":"http-route","Name":"r","Rules":[{"Filters":{"TimeoutFilter":{"RequestTimeout":"-1s","IdleTimeout":"1m0s"}}}]}"#
        let entry = try #require(ConfigEntry(Document(kind: "http-route", name: "r", body: Array(body.utf8))))
        #expect(try self.shown(entry).json.contains(#"{"RequestTimeout":-1000000000,"IdleTimeout":60000000000}"#))
        #expect(entry.document.body == Array(body.utf8))
    }

    @Test func aChangeOfOneIntentionAddsNoEmptyFields() throws {
        let entry = try ConfigEntry(
            #"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"*","Action":"deny","Precedence":0}]}"#)
        let web = Intention(source: "web", destination: "api", rule: .action(.allow))
        let changed = try #require(try ConfigEntry.holding(entry.intentions + [web], toward: "api", replacing: entry))
        #expect(try self.shown(changed).json == changed.text)
    }

    @Test func aStatusThatWasWrittenDoesNotHideTheRealOne() throws {
        let entry = try ConfigEntry(#"{"Kind":"tcp-route","Name":"t","Parents":[],"Status":{}}"#)
        #expect(try self.shown(Registry().withStatus(entry)).json.contains("NoUpstreamServicesTargeted"))
    }

    @Test func onlyTheSealedKeyIsStored() throws {
        let entry = try ConfigEntry(#"{"Kind":"inline-certificate","Name":"c","private_key":["secret"],"Meta":{}}"#)
        let sealed = entry.with(privateKey: "sealed")
        #expect(!String(decoding: sealed.document.body, as: UTF8.self).contains("secret"))
        #expect(String(decoding: sealed.shown(), as: UTF8.self).contains(#""PrivateKey":"(hidden)","Meta":{}"#))
    }
}

/// Makes entries that have the structure of their kind. Their values need not be valid.
struct RandomFields {
    /// What is written, and what the API must show for it.
    typealias Pair = (written: HCLValue, shown: HCLValue)

    /// The server decides on these.
    static let fixed = ["Kind", "Name", "Status"]
    /// Consul's Go types have their own JSON for these durations. They read all others as numbers.
    private static let durationsAsText = [
        "service-router": ["Routes.Destination.RequestTimeout", "Routes.Destination.IdleTimeout"],
        "service-resolver": ["ConnectTimeout", "RequestTimeout"],
    ]

    let kind: ConfigEntry.Kind
    /// The paths that were written with an empty value, and with another one.
    private(set) var empty: Set<String> = []
    private(set) var filled: Set<String> = []
    private var random = SplitMix64(seed: 0)
    /// How many of eight fields are written.
    private var share = 0

    init(kind: ConfigEntry.Kind) { self.kind = kind }

    mutating func entry(seed: UInt64) -> Pair {
        (self.random, self.share) = (SplitMix64(seed: seed), [2, 5, 8][Int(seed % 3)])
        var head = [HCLField("Kind", HCLValue(.text(self.kind.rawValue)))]
        if self.kind != .mesh { head.append(HCLField("Name", HCLValue(.text(self.kind.onlyName ?? "web")))) }
        let rest = self.object(self.kind.shape.filter { !Self.fixed.contains($0.name) }, at: "")
        return (
            HCLValue(.object(head + (rest.written.fields ?? []))), HCLValue(.object(head + (rest.shown.fields ?? [])))
        )
    }

    private mutating func object(_ table: [EntryField], at path: String) -> Pair {
        var (written, shown): ([HCLField], [HCLField]) = ([], [])
        for field in self.random.shuffle(table) where self.random.below(8) < self.share {
            let pair = self.value(field.shape, at: path + field.name)
            written.append(HCLField(self.random.below(4) == 0 ? field.name.lowercased() : field.name, pair.written))
            shown.append(HCLField(field.name, pair.shown))
        }
        for name in ["Namespace", "Partition"] where self.random.below(4) == 0 {
            written.append(HCLField(name, HCLValue(.text("default"))))
            shown.append(HCLField(name, HCLValue(.text("default"))))
        }
        return (HCLValue(.object(written)), HCLValue(.object(shown)))
    }

    private mutating func value(_ shape: EntryShape, at path: String) -> Pair {
        let isEmpty = self.random.below(shape.isContainer ? 6 : 3) == 0
        if isEmpty { self.empty.insert(path) } else { self.filled.insert(path) }
        let count = isEmpty ? 0 : 1 + self.random.below(2)
        let content: HCLValue.Content
        switch shape {
        case .text: content = isEmpty ? .text("") : self.text()
        case .flag: content = .bool(!isEmpty)
        case .integer: content = .integer(Int64(count * (1 + self.random.below(100))))
        case .decimal: content = isEmpty ? .integer(0) : .number(33.333)
        case .duration: return self.duration(isZero: isEmpty, isNegative: false, at: path)
        case .signedDuration: return self.duration(isZero: isEmpty, isNegative: count == 2, at: path)
        case .texts: content = .list((0..<count).map { _ in HCLValue(self.text()) })
        case .integers: content = .list((0..<count).map { HCLValue(.integer(Int64($0))) })
        case .textMap, .settings, .anything:
            content = .object((0..<count).map { HCLField("key\($0)", HCLValue($0 == 0 ? self.text() : .text(""))) })
        case .object(let table): return self.object(isEmpty ? [] : table, at: path + ".")
        case .list(let table):
            let items = (0..<count).map { _ in self.object(table, at: path + ".") }
            return (HCLValue(.list(items.map { $0.written })), HCLValue(.list(items.map { $0.shown })))
        case .map(let table):
            let items = (0..<count).map { ("key\(count - $0)", self.object(table, at: path + ".")) }
            return (
                HCLValue(.object(items.map { HCLField($0.0, $0.1.written) })),
                HCLValue(.object(items.map { HCLField($0.0, $0.1.shown) }))
            )
        }
        return (HCLValue(content), HCLValue(content))
    }

    /// The normal form changes the case of some texts, and moves the source `*`.
    private mutating func text() -> HCLValue.Content {
        .text(["*", "*", "HTTP", "get", "0s", "é \"\n"][self.random.below(6)])
    }

    private mutating func duration(isZero: Bool, isNegative: Bool, at path: String) -> Pair {
        let size: UInt64 = isZero ? 0 : 1 + self.random.below(UInt64(1) << UInt64(1 + self.random.below(62)))
        let number = HCLValue(.integer(isNegative ? -Int64(size) : Int64(size)))
        let text = HCLValue(.text((isNegative ? "-" : "") + GoDuration.format(Nanoseconds(size))))
        let isText = Self.durationsAsText[self.kind.rawValue]?.contains(path) == true
        return (self.random.below(2) == 0 ? number : text, isText ? text : number)
    }
}

extension EntryShape {
    fileprivate var isContainer: Bool {
        switch self {
        case .object, .list, .map: true
        default: false
        }
    }
}
