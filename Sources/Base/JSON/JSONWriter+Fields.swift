// Each function writes one field of an object: its name and its value.
extension JSONWriter {
    @inlinable
    public mutating func field(_ name: StaticString, _ text: String) { self.field(name) { $0.string(text) } }

    @inlinable
    public mutating func field(_ name: StaticString, _ flag: Bool) { self.field(name) { $0.bool(flag) } }

    @inlinable
    public mutating func field(_ name: StaticString, _ number: Int) { self.field(name) { $0.number(number) } }

    @inlinable
    public mutating func field(_ name: StaticString, _ number: UInt64) { self.field(name) { $0.number(number) } }

    @inlinable
    public mutating func field(_ name: StaticString, _ number: Double) { self.field(name) { $0.number(number) } }

    @inlinable
    public mutating func field(_ name: StaticString, _ texts: [String]) { self.field(name) { $0.strings(texts) } }

    /// `write` writes the value.
    @inlinable @inline(__always)
    public mutating func field(_ name: StaticString, _ write: (inout JSONWriter) -> Void) {
        self.key(name)
        write(&self)
    }

    @inlinable
    public mutating func object(_ name: StaticString, _ body: (inout JSONWriter) -> Void) {
        self.field(name) { $0.object(body) }
    }

    @inlinable
    public mutating func array<Elements: Sequence>(
        _ name: StaticString, _ elements: Elements, _ write: (inout JSONWriter, Elements.Element) -> Void
    ) {
        self.field(name) { $0.array(elements, write) }
    }

    @inlinable
    public mutating func strings(_ texts: [String]) { self.array(texts) { $0.string($1) } }

    // MARK: - Fields that are left out when they are empty, like Go's `omitempty`

    @inlinable
    public mutating func optionalField(_ name: StaticString, _ text: String) {
        if !text.isEmpty { self.field(name, text) }
    }

    public mutating func optionalField(_ name: StaticString, _ flag: Bool) { if flag { self.field(name, true) } }

    public mutating func optionalField(_ name: StaticString, _ count: Int) { if count != 0 { self.field(name, count) } }

    public mutating func optionalField(_ name: StaticString, _ texts: [String]) {
        if !texts.isEmpty { self.field(name, texts) }
    }
}
