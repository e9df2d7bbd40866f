// Counts the streams of each caller, in statistics of Envoy that `MetricsMessage` reads. Envoy's own counters don't say who calls.
//
// A name is `0serai.`, a letter of `Counter`, a dot, the name of the plugin, and the end of the caller's URI:
// `0serai.r.db/dc/dc1/svc/web`. Envoy shows Prometheus no name that begins with a digit.

enum Counter: UInt8 {
    case connections = 0x63  // c
    case denied = 0x64  // d
    case errors = 0x65  // e: a status from 500 on
    case rpcErrors = 0x67  // g: the service's gRPC status says that it is at fault
    case open = 0x6F  // o: a gauge
    case requests = 0x72  // r
    case unanswered = 0x75  // u: the caller has left before a response began
}

typealias MetricID = UInt32

@_extern(wasm, module: "env", name: "proxy_define_metric") @_extern(c)
func defineMetric(_ type: Int32, _ name: UnsafePointer<UInt8>, _ length: Int, _ id: UnsafeMutablePointer<MetricID>)
    -> Int32
@_extern(wasm, module: "env", name: "proxy_increment_metric") @_extern(c) @discardableResult
func incrementMetric(_ id: MetricID, _ offset: Int64) -> Int32
@_extern(wasm, module: "env", name: "proxy_get_header_map_value") @_extern(c)
func getHeader(
    _ map: Int32, _ name: UnsafePointer<UInt8>, _ length: Int, _ value: UnsafeMutablePointer<UnsafePointer<UInt8>?>,
    _ size: UnsafeMutablePointer<Int>
) -> Int32

// MARK: - Metrics

/// Each definition of a metric costs Envoy memory, so the ids are kept: in a hash table between the first page and the streams.
struct Slot {
    /// Of the name. 0 if the slot is free.
    var hash: UInt64
    var id: MetricID
}

let slotCount: Int = 16_384
/// Further callers are counted without a name.
let namedMax: Int = 12_288
var slots: UnsafeMutablePointer<Slot> { .init(bitPattern: pageSize).unsafelyUnwrapped }
var usedSlots: Int = 0

func text(_ literal: StaticString) -> Text { Text(start: literal.utf8Start, count: literal.utf8CodeUnitCount) }

extension Text {
    /// The rest from the first occurrence on. Empty if there is none.
    func rest(from literal: StaticString) -> Text {
        let start: Int = self.indices.first { self[$0...].starts(with: text(literal)) } ?? self.count
        return Text(rebasing: self[start...])
    }
}

/// Who calls which service. It lasts for one call from Envoy.
struct Pair {
    /// `r` for requests or `c` for connections, and then the service.
    let plugin: Text
    let caller: Text

    /// Nil while the caller has shown no certificate, and if the filter has no service.
    init?(of stream: ContextID) {
        self.caller = property("connection\0uri_san_peer_certificate", of: stream).rest(from: "/dc/")
        if self.caller.isEmpty { return nil }
        self.plugin = property("plugin_name", of: stream)
        if self.plugin.count <= 1 { return nil }
    }

    var calls: Counter { self.plugin.first == Counter.requests.rawValue ? .requests : .connections }

    @discardableResult
    func count(_ counter: Counter) -> MetricID? {
        guard let id = self.metric(counter, isNamed: true) ?? self.metric(counter, isNamed: false) else { return nil }
        incrementMetric(id, 1)
        return id
    }

    private func metric(_ counter: Counter, isNamed: Bool) -> MetricID? {
        let name: UnsafeMutablePointer<UInt8> = .init(bitPattern: allocate(9 + self.plugin.count + self.caller.count))
            .unsafelyUnwrapped
        var (length, hash): (Int, UInt64) = (0, 0xcbf2_9ce4_8422_2325)
        // FNV-1a
        func append(_ byte: UInt8) {
            (name[length], length, hash) = (byte, length + 1, (hash ^ UInt64(byte)) &* 0x100_0000_01b3)
        }
        text("0serai.").forEach(append)
        append(counter.rawValue)
        append(0x2E)
        self.plugin.dropFirst().forEach(append)
        if isNamed { self.caller.forEach(append) }
        hash |= 1
        var place: Int = .init((hash >> 32) % UInt64(slotCount))
        while slots[place].hash != 0, slots[place].hash != hash { place = (place + 1) % slotCount }
        if slots[place].hash == 0 {
            guard usedSlots < (isNamed ? namedMax : slotCount - 1),
                defineMetric(counter == .open ? 1 : 0, name, length, &slots[place].id) == 0
            else { return nil }
            (slots[place].hash, usedSlots) = (hash, usedSlots + 1)
        }
        return slots[place].id
    }
}

// MARK: - Streams

var lastSurvey: UInt64 = 0

/// Counts the streams that last. All others are counted at their end, which costs less.
func countOpenStreams(at now: UInt64) {
    // Each version of each filter has ticks.
    guard now - lastSurvey > 1_000_000_000 else { return }
    lastSurvey = now
    for place in 0..<streamCount where !streams[place].isCounted {
        freeAll()
        guard let pair = Pair(of: streams[place].id), pair.calls == .requests || hasData(streams[place].id)
        else { continue }
        pair.count(pair.calls)
        (streams[place].isCounted, streams[place].gauge) = (true, pair.count(.open))
    }
}

@_expose(wasm, "proxy_on_log") @_cdecl("countEnd")
func countEnd(_ id: ContextID) {
    freeAll()
    guard let place = place(of: id), let pair = Pair(of: id) else { return }
    let outcome: Counter? = pair.calls == .requests ? failure(ofRequest: id) : failure(ofConnection: id)
    guard outcome != nil || pair.calls == .requests || hasData(id) else { return }
    if !streams[place].isCounted { pair.count(pair.calls) }
    streams[place].isCounted = true
    if let outcome { pair.count(outcome) }
}

/// Envoy shows a certificate before it has verified it. Data pass only afterwards.
func hasData(_ id: ContextID) -> Bool {
    property("request\0size", of: id).contains { $0 != 0 } || property("response\0size", of: id).contains { $0 != 0 }
}

func failure(ofConnection id: ContextID) -> Counter? {
    // Envoy compares the names only if the roots have signed the certificate.
    let isRefused: Bool = !property("connection\0transport_failure_reason", of: id).rest(from: "SAN matcher").isEmpty
    return isRefused || isDenial(property("connection\0termination_details", of: id)) ? .denied : nil
}

func isDenial(_ details: Text) -> Bool { details.starts(with: text("rbac_access_denied")) }

func failure(ofRequest id: ContextID) -> Counter? {
    let details: Text = property("response\0code_details", of: id)
    if isDenial(details) { return .denied }
    // The number has 8 bytes, the lowest first.
    let status: Int = property("response\0code", of: id).prefix(2).reversed().reduce(0) { $0 << 8 | Int($1) }
    if status == 0 { return .unanswered }
    if status >= 500 { return .errors }
    // The caller's proxy may repeat a request that has not reached the service.
    guard details.elementsEqual(text("via_upstream")) else { return nil }
    // The response's trailers, and its headers.
    for map in (Int32(2)...3).reversed() {
        let code: Text = header("grpc-status", in: map)
        if code.isEmpty { continue }
        switch code.prefix(3).reduce(0, { $0 * 10 + Int($1 & 15) }) {
        // UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS
        case 2, 4, 12...15: return .rpcErrors
        default: return nil
        }
    }
    return nil
}
