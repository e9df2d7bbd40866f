import AgentConfig
import Foundation
import TestSupport

let machine = AgentConfiguration.Machine(
    hostName: "host-1", addresses: ["10.0.0.7"], workingDirectory: "/start")

func load(_ arguments: String...) throws -> AgentConfiguration {
    try AgentConfiguration.load(arguments: arguments, machine: machine)
}

func complaint(_ arguments: String...) -> String {
    do {
        _ = try AgentConfiguration.load(arguments: arguments, machine: machine)
        return "accepted"
    } catch {
        return "\(error)"
    }
}

/// Returns the error of a server that has only this file in its folder. The folder's path is replaced with FOLDER.
func complaint(inFile text: String, named name: String = "a.json") throws -> String {
    try withFiles([name: text]) { folder in
        complaint("-server", "-bootstrap-expect", "1", "-data-dir", "/d", "-config-dir", folder)
            .replacingOccurrences(of: folder, with: "FOLDER")
    }
}

/// Lists all values within `value`, each with its path. A configuration has closures, so `==` can't compare it.
func values(in value: Any, at path: String = "") -> Set<String> {
    let mirror = Mirror(reflecting: value)
    if mirror.displayStyle == .class { return [] }
    if mirror.children.isEmpty { return ["\(path) = \(value)"] }
    if mirror.displayStyle == .set { return Set(mirror.children.map { "\(path) has \($0.value)" }) }
    return mirror.children.enumerated().reduce(into: []) { found, item in
        // The pairs of a dictionary have no order.
        let key =
            mirror.displayStyle == .dictionary ? Mirror(reflecting: item.element.value).children.first?.value : nil
        let name = key.map { "\($0)" } ?? item.element.label ?? "\(item.offset)"
        found.formUnion(values(in: item.element.value, at: "\(path).\(name)"))
    }
}
