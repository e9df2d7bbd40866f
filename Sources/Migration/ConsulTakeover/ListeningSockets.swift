import CDescriptors
import CNIOLinux  // The compiler finds the socket addresses of C there first.
import FoundationEssentials
import Glibc
import NIOCore
import Synchronization

/// The sockets on which Consul's agent takes HTTP connections. They pass to Serai's agent, so no connection is refused in between.
///
/// Vault and `consul lock` give up their lock if a blocking query fails. Go's client repeats one whose connection has closed, but
/// it does not wait for a port to open.
public final class ListeningSockets: Sendable {
    private let descriptors: Mutex<[Int32]>

    private init(_ descriptors: [Int32]) { self.descriptors = Mutex(descriptors) }

    deinit { self.close() }

    public var isEmpty: Bool { self.descriptors.withLock { $0.isEmpty } }

    public func close() {
        for descriptor in self.descriptors.withLock({ exchange(&$0, with: []) }) { Glibc.close(descriptor) }
    }

    /// Empty if the system does not let this process copy them.
    public convenience init(of process: pid_t, ports: [Int]) {
        var found: [Int32] = []
        for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(process)/fd")) ?? [] {
            guard let copy = Int32(name).map({ descriptor_copy(process, $0) }), copy >= 0 else { continue }
            var (listens, size): (Int32, socklen_t) = (0, 4)
            getsockopt(copy, SOL_SOCKET, SO_ACCEPTCONN, &listens, &size)
            if listens == 1, let port = Self.address(of: copy)?.port, ports.contains(port) {
                found.append(copy)
            } else {
                Glibc.close(copy)
            }
        }
        self.init(found)
    }

    /// Receives the sockets that `serai migrate node` offers to the agent in this folder. There are none at any other
    /// start. This call blocks.
    public convenience init(offeredIn folder: ConsulFolder) {
        var found: [Int32] = []
        if let connection = Self.unixSocket(in: folder, connect) {
            var timeLimit: timeval = timeval(tv_sec: 2, tv_usec: 0)
            setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &timeLimit, socklen_t(MemoryLayout<timeval>.size))
            while found.count < 64, case let descriptor = descriptor_receive(connection), descriptor >= 0 {
                found.append(descriptor)
            }
            Glibc.close(connection)
        }
        self.init(found)
    }

    /// The socket for an address of the configuration. The caller closes it.
    public func take(host: String, port: Int) -> Int32? {
        // For 0.0.0.0, Go listens on `::`.
        let plain = { (address: SocketAddress?) -> String? in address?.ipAddress.map { $0 == "::" ? "0.0.0.0" : $0 } }
        let wanted: String? = plain(try? SocketAddress(ipAddress: host, port: port))
        return self.descriptors.withLock { descriptors in
            descriptors.firstIndex { Self.address(of: $0)?.port == port && plain(Self.address(of: $0)) == wanted }
                .map { descriptors.remove(at: $0) }
        }
    }

    /// Gives the sockets to the first process that asks in the folder. Only the folder's owner can.
    /// - Returns: the function that ends the offer. The sockets are closed here in either case. Nil if no offer can be made.
    public func offer(in folder: ConsulFolder) -> (@Sendable () async -> Void)? {
        let path: String = "\(folder.own)/\(Self.name)"
        unlink(path)
        guard let door = Self.unixSocket(in: folder, bind), listen(door, 1) == 0 else { return nil }
        let task: Task<Void, Never> = Task {
            repeat {
                var entry: pollfd = pollfd(fd: door, events: Int16(POLLIN), revents: 0)
                guard poll(&entry, 1, 0) == 1, case let connection = accept(door, nil, nil), connection >= 0 else {
                    continue
                }
                for descriptor in self.descriptors.withLock({ $0 }) { _ = descriptor_send(connection, descriptor) }
                Glibc.close(connection)
                break
            } while (try? await Task.sleep(for: .milliseconds(2))) != nil
            Glibc.close(door)
            self.close()
        }
        return {
            task.cancel()
            await task.value
        }
    }

    private static let name: String = "handover.sock"

    /// The path of a Unix socket has at most 107 bytes, so it goes through a descriptor of the folder.
    private static func unixSocket(in folder: ConsulFolder, _ use: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32)
        -> Int32?
    {
        let directory: Int32 = open(folder.own, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        defer { if directory >= 0 { Glibc.close(directory) } }
        guard directory >= 0,
            let address = try? SocketAddress(unixDomainSocketPath: "/proc/self/fd/\(directory)/\(self.name)")
        else {
            return nil
        }
        let descriptor: Int32 = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        if address.withSockAddr({ use(descriptor, $0, socklen_t($1)) }) == 0 { return descriptor }
        Glibc.close(descriptor)
        return nil
    }

    private static func address(of descriptor: Int32) -> SocketAddress? {
        var storage: sockaddr_in6 = sockaddr_in6()
        var size: socklen_t = socklen_t(MemoryLayout<sockaddr_in6>.size)
        return withUnsafeMutableBytes(of: &storage) { bytes in
            guard getsockname(descriptor, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, &size) == 0 else {
                return nil
            }
            switch Int32(bytes.load(as: sa_family_t.self)) {
            case AF_INET: return SocketAddress(bytes.load(as: sockaddr_in.self))
            case AF_INET6: return SocketAddress(bytes.load(as: sockaddr_in6.self))
            default: return nil
            }
        }
    }
}
