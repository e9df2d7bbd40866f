// A Proxy-Wasm filter (ABI 0.2.1) that ends the streams of callers who have lost access. A stream is an HTTP request or a TCP
// connection. Counters.swift has its second job. This folder is Embedded Swift for Envoy, and no part of the program:
// `generate` compiles it into Generated/.
//
// Each version of the filter's settings is a root context. Its root id is a table of marks, which `CallerMarks` writes. Envoy keeps the
// version with which a stream began. So a new version finds the streams whose caller had another mark then, or has lost such requests since.
//
// Each thread of Envoy has one instance of the module for all versions and services.

typealias ContextID = UInt32
typealias Text = UnsafeBufferPointer<UInt8>

/// Lets a caller who keeps some access finish its short requests. In nanoseconds.
let grace: UInt64 = 2_000_000_000
/// For a caller without any access, whose mark begins with `!`. An agent may need 4 s to leave a silent server, and a gateway with
/// 300 services needs 3 s to load their filters.
let shortGrace: UInt64 = 250_000_000
/// Envoy ends the streams of one tick recursively, so their number is bounded. That makes 12,800 a second.
let (tickMilliseconds, endsPerTick): (UInt32, Int) = (5, 64)
/// Without such work, ticks only look for streams to count.
let idleTickMilliseconds: UInt32 = 2_000
let markLength: Int = 8
let newline: UInt8 = 10
let exclamationMark: UInt8 = 33
let tab: UInt8 = 9
let space: UInt8 = 32
let slash: UInt8 = 47
let questionMark: UInt8 = 63

struct Stream {
    enum State {
        case open
        /// This version has yet to find out who the caller is.
        case doubtful(ContextID, deadline: UInt64)
        /// This version ends the stream at the deadline.
        case revoked(ContextID, deadline: UInt64)
        /// Envoy still sends what it has buffered.
        case ending
    }

    let id: ContextID
    var state: State = .open
    var request: RequestHead = .init()
    var isCounted: Bool = false
    /// Counts the stream as open.
    var gauge: MetricID?

    var isChanging: Bool {
        switch self.state {
        case .doubtful, .revoked: true
        case .open, .ending: false
        }
    }
}

// MARK: - Memory

// The list of streams begins after the module's own memory and the `slots`. What Envoy hands in follows the list, and lasts for one call.

@_extern(c, "llvm.wasm.memory.size.i32") func pageCount(_ memory: Int32) -> Int
@_extern(c, "llvm.wasm.memory.grow.i32") func addPages(_ memory: Int32, _ count: Int) -> Int

let pageSize: Int = 65_536
/// `generate` lets the module start with one page.
var streams: UnsafeMutablePointer<Stream> { .init(bitPattern: Int(bitPattern: slots + slotCount)).unsafelyUnwrapped }
var streamCount: Int = 0
var endingCount: Int = 0
var firstFree: Int = 0

func reserve(upTo address: Int) {
    let lacking: Int = address / pageSize + 1 - pageCount(0)
    if lacking > 0 { _ = addPages(0, lacking) }
}

@_expose(wasm, "proxy_on_memory_allocate") @_cdecl("allocate")
func allocate(_ size: Int) -> Int {
    firstFree += size
    reserve(upTo: firstFree)
    return firstFree - size
}

func freeAll() { firstFree = Int(bitPattern: streams + streamCount) }

/// Most streams are short, and so near the end of the list.
func place(of id: ContextID) -> Int? { (0..<streamCount).reversed().first { streams[$0].id == id } }

// MARK: - Calls to Envoy

@_extern(wasm, module: "env", name: "proxy_set_effective_context") @_extern(c) @discardableResult
func enter(_ context: ContextID) -> Int32
@_extern(wasm, module: "env", name: "proxy_get_property") @_extern(c)
func getProperty(
    _ path: UnsafePointer<UInt8>, _ length: Int, _ value: UnsafeMutablePointer<UnsafePointer<UInt8>?>,
    _ size: UnsafeMutablePointer<Int>
) -> Int32
@_extern(wasm, module: "env", name: "proxy_close_stream") @_extern(c) @discardableResult
func closeStream(_ type: Int32) -> Int32
@_extern(wasm, module: "env", name: "proxy_set_tick_period_milliseconds") @_extern(c) @discardableResult
func setTick(_ milliseconds: UInt32) -> Int32
@_extern(wasm, module: "wasi_snapshot_preview1", name: "clock_time_get") @_extern(c) @discardableResult
func readClock(_ clock: Int32, _ precision: UInt64, _ time: UnsafeMutablePointer<UInt64>) -> Int32

/// Empty if the context lacks it.
func property(_ path: StaticString, of context: ContextID) -> Text {
    var (start, count): (UnsafePointer<UInt8>?, Int) = (nil, 0)
    enter(context)
    let isFound: Bool = getProperty(path.utf8Start, path.utf8CodeUnitCount, &start, &count) == 0
    return Text(start: start, count: isFound ? count : 0)
}

/// Of the stream that is entered. Empty if it lacks the header.
/// - Parameter map: 0 for the request's headers, 2 for the response's, and 3 for its trailers.
func header(_ name: StaticString, in map: Int32) -> Text {
    var (start, count): (UnsafePointer<UInt8>?, Int) = (nil, 0)
    let isFound: Bool = getHeader(map, name.utf8Start, name.utf8CodeUnitCount, &start, &count) == 0
    return Text(start: start, count: isFound ? count : 0)
}

func table(of context: ContextID) -> Text { property("plugin_root_id", of: context) }

func monotonicTime() -> UInt64 {
    var time: UInt64 = 0
    readClock(1, 0, &time)
    return time
}

// MARK: - Tables

extension Text {
    /// The first line of a table names the filter.
    var firstLine: Slice<Text> { self.prefix { $0 != newline } }

    /// Each further line has a mark, the end of a URI, and perhaps losses. The first one that fits counts, and the last one fits all.
    func line(of caller: Text) -> Slice<Text> {
        var line: Slice<Text> = self.firstLine
        while true {
            line = self[(line.endIndex + 1)...].prefix { $0 != newline }
            let end: Slice<Text> = line.dropFirst(markLength).prefix { $0 != tab }
            if caller.suffix(end.count).elementsEqual(end) { return line }
        }
    }
}

// MARK: - Calls from Envoy

@_expose(wasm, "proxy_abi_version_0_2_1") @_cdecl("version")
func version() {}

@_expose(wasm, "proxy_on_context_create") @_cdecl("begin")
func begin(_ id: ContextID, _ root: ContextID) {
    guard root != 0 else { return }
    reserve(upTo: Int(bitPattern: streams + streamCount + 1))
    (streams + streamCount).initialize(to: Stream(id: id))
    streamCount += 1
}

@_expose(wasm, "proxy_on_delete") @_cdecl("forget")
func forget(_ id: ContextID) {
    guard let place = place(of: id) else { return }
    if case .ending = streams[place].state { endingCount -= 1 }
    if let gauge = streams[place].gauge { incrementMetric(gauge, -1) }
    streamCount -= 1
    streams[place] = streams[streamCount]
}

/// Envoy closes a connection only when its buffer is empty. A slow reader could prevent that, so the service's bytes are held back.
/// - Returns: 1 to pause, and 0 to continue.
@_expose(wasm, "proxy_on_upstream_data") @_cdecl("holdsBack")
func holdsBack(_ id: ContextID, _ size: Int, _ isEnd: Int32) -> Int32 {
    guard endingCount > 0, let place = place(of: id), case .ending = streams[place].state else { return 0 }
    return 1
}

/// A new version takes over the streams of its filter, with their deadlines.
@_expose(wasm, "proxy_on_configure") @_cdecl("configure")
func configure(_ root: ContextID, _ size: Int) -> Int32 {
    let deadline: UInt64 = monotonicTime() + grace
    visitStreams(of: root) { stream, new in
        guard table(of: stream.id).firstLine.elementsEqual(new.firstLine) else { return }
        switch stream.state {
        case .open: stream.state = .doubtful(root, deadline: deadline)
        case .doubtful(_, let deadline): stream.state = .doubtful(root, deadline: deadline)
        case .revoked(_, let deadline): stream.state = .revoked(root, deadline: deadline)
        case .ending: break
        }
    }
    tick(root)
    return 1
}

@_expose(wasm, "proxy_on_tick") @_cdecl("tick")
func tick(_ root: ContextID) {
    let now: UInt64 = monotonicTime()
    countOpenStreams(at: now)
    let hasWork: Bool = (0..<streamCount).contains { streams[$0].isChanging } && endStreams(of: root, at: now)
    enter(root)
    setTick(hasWork ? tickMilliseconds : idleTickMilliseconds)
}

/// - Returns: true if this version has streams to look after.
func endStreams(of root: ContextID, at now: UInt64) -> Bool {
    var (endsLeft, hasWork): (Int, Bool) = (endsPerTick, false)
    visitStreams(of: root) { stream, new in
        switch stream.state {
        case .doubtful(root, let deadline):
            hasWork = true
            // A handshake that is under way still follows the old rules.
            let caller: Text = property("connection\0uri_san_peer_certificate", of: stream.id)
            if caller.isEmpty { return }
            let (line, old): (Slice<Text>, Slice<Text>) = (new.line(of: caller), table(of: stream.id).line(of: caller))
            guard line.prefix(markLength).elementsEqual(old.prefix(markLength)) else {
                let end: UInt64 = line.first == exclamationMark ? min(deadline, now + shortGrace) : deadline
                stream.state = .revoked(root, deadline: end)
                return
            }
            let isLost: Bool = line.hasLoss { loss in
                stream.request.mayBe(among: loss.dropFirst(markLength)) && !old.hasLoss { $0.elementsEqual(loss) }
            }
            stream.state = isLost ? .revoked(root, deadline: deadline) : .open
        case .revoked(root, let deadline):
            hasWork = true
            guard deadline <= now, endsLeft > 0 else { return }
            (stream.state, endsLeft, endingCount) = (.ending, endsLeft - 1, endingCount + 1)
            enter(stream.id)
            // The types of an HTTP request and of a TCP connection. Envoy ignores the one that does not apply.
            closeStream(0)
            closeStream(2)
        case .open, .doubtful, .revoked, .ending: break
        }
    }
    return hasWork
}

/// - Parameter visit: gets each stream of this thread, and the table of the version.
func visitStreams(of root: ContextID, _ visit: (inout Stream, Text) -> Void) {
    freeAll()
    let new: Text = table(of: root)
    let afterTable: Int = firstFree
    for place in 0..<streamCount {
        firstFree = afterTable
        visit(&streams[place], new)
    }
}
