import Registry

/// Only the rows of one topic. If the code kept the whole state instead, all replaced rows would stay in memory.
struct TopicCopy: Sendable {
    private let topic: ViewTopic
    private var part: RegistryPart?
    private var rows = PartialRegistry()

    init(_ topic: ViewTopic) { self.topic = topic }

    /// Nil until the first call of `take`.
    var registry: Registry? { self.part == nil ? nil : self.rows.registry }

    /// Copies the changes from `state`, which must contain at least the topic's rows.
    mutating func update(_ state: Registry) throws {
        let part = state.part(self.topic)
        var rows = self.rows
        // There is always a difference, because its size has no limit.
        try rows.apply(part.difference(from: self.part, bytesMax: .max) ?? [])
        (self.part, self.rows) = (part, rows)
    }
}
