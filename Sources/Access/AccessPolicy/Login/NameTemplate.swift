/// Text with variables, such as `web-${value.team}`. `$${` stands for `${`.
public struct NameTemplate {
    private enum Part {
        case text(String)
        /// The column is that of the name's first character, from 1.
        case variable(String, column: Int)
    }

    private var parts: [Part] = []

    public init(_ text: String) throws(AccessRecordError) {
        let characters = Array(text)
        var plain = ""
        var place = 0
        while place < characters.count {
            if characters[place...].starts(with: "$${") {
                plain += "${"
                place += 3
            } else if characters[place...].starts(with: "${") {
                guard let end = characters[place...].firstIndex(of: "}") else {
                    throw AccessRecordError("1:\(place + 1): expected \"}\" to close this variable")
                }
                self.parts.append(.text(plain))
                plain = ""
                let inside = characters[(place + 2)..<end]
                let first = inside.firstIndex { $0 != " " } ?? end
                let name = String(characters[first..<end]).split(separator: " ", omittingEmptySubsequences: false)
                guard first < end, name.dropFirst().allSatisfy(\.isEmpty) else {
                    throw AccessRecordError("1:\(first + 1): expected the name of a variable")
                }
                self.parts.append(.variable(String(name[0]), column: first + 1))
                place = end + 1
            } else {
                plain.append(characters[place])
                place += 1
            }
        }
        self.parts.append(.text(plain))
    }

    /// Throws for a variable that is not in the list.
    func check(_ known: [String]) throws(AccessRecordError) {
        _ = try self.filled { known.contains($0) ? "" : nil }
    }

    /// Throws if there is no value for a variable.
    public func filled(_ value: (String) -> String?) throws(AccessRecordError) -> String {
        var text = ""
        for part in self.parts {
            switch part {
            case .text(let plain): text += plain
            case .variable(let name, let column):
                guard let value = value(name) else {
                    throw AccessRecordError("1:\(column): unknown variable accessed: \(name)")
                }
                text += value
            }
        }
        return text
    }
}
