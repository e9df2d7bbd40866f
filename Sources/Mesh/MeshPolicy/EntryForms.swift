import HCL
import Units

// A config entry has three forms. All of them have the API's field names and order.
//
// - The written form has all that the user has written, and nothing else. `EntryReader` makes it.
// - The normal form has no empty fields, but Consul's defaults. Checks, chains and proxies read only this form, in all versions.
// - The shown form is the API's answer: the normal form with the written one laid over it. Programs such as Terraform compare
//   it with what they wrote.
//
// A document stores the normal form, and a patch that turns it into the shown form.

// MARK: - The normal form

extension [HCLField] {
    /// The normal form of an object's written fields, but without the defaults of `completed`.
    func normalized(_ table: [EntryField]) -> [HCLField] {
        table.compactMap { wanted in
            guard let value = self.first(where: { $0.name == wanted.name })?.value.normalized(wanted.shape) else {
                return wanted.isAlwaysShown ? HCLField(wanted.name, wanted.shape.nothing) : nil
            }
            let isZero = value.isZero || wanted.shape.isDuration && value.content == .text("0s")
            let isKept = wanted.isAlwaysShown || wanted.isKeptZero || wanted.isKeptEmpty && value.fields != nil
            return isZero && !isKept ? nil : HCLField(wanted.name, value)
        }
    }
}

extension HCLValue {
    fileprivate func normalized(_ shape: EntryShape) -> HCLValue {
        self.changingObjects(of: shape) { fields, table in fields.normalized(table) }
    }

    /// Changes the object, or all objects of a list or map. Other values stay.
    private func changingObjects(
        of shape: EntryShape, _ change: ([HCLField], _ table: [EntryField]) -> [HCLField]
    ) -> HCLValue {
        switch (shape, self.content) {
        case (.object(let table), .object(let fields)): HCLValue(.object(change(fields, table)))
        case (.list(let table), .list), (.map(let table), .object):
            self.with(items: self.items.map { $0.changingObjects(of: .object(table), change) })
        default: self
        }
    }

    /// The elements of a list, or the values of a map.
    private var items: [HCLValue] {
        if case .list(let items) = self.content { items } else { self.fields?.map(\.value) ?? [] }
    }

    /// A map keeps its keys.
    private func with(items: [HCLValue]) -> HCLValue {
        guard let fields = self.fields else { return HCLValue(.list(items)) }
        return HCLValue(.object(zip(fields, items).map { HCLField($0.name, $1) }))
    }
}

extension EntryShape {
    fileprivate var isDuration: Bool {
        switch self {
        case .duration, .signedDuration: true
        case .text, .flag, .integer, .decimal, .texts, .integers, .textMap, .anything, .settings, .object, .list, .map:
            false
        }
    }

    /// The value that Consul shows for an empty field.
    fileprivate var nothing: HCLValue {
        switch self {
        case .text, .duration, .signedDuration: HCLValue(.text(""))
        case .flag: HCLValue(.bool(false))
        case .integer, .decimal: HCLValue(.integer(0))
        case .object(let table): HCLValue(.object([HCLField]().normalized(table)))
        case .texts, .integers, .textMap, .anything, .settings, .list, .map: HCLValue(.null)
        }
    }
}

// MARK: - Patches

// A patch has the structure of the value that it changes. In an object, it names the fields that change, and null removes a
// field. In a list or map of objects, it has a patch for each of them, in their order. It replaces all other values.

extension HCLValue {
    func patched(by patch: HCLValue, as shape: EntryShape) -> HCLValue {
        switch (shape, self.content, patch.content) {
        case (.object(let table), .object(let own), .object(let changes)):
            if changes.isEmpty { return self }
            let others = (own + changes.filter { self[$0.name] == nil })
                .filter { field in !table.contains { $0.name == field.name } }
            let fields = (table + others.map { EntryField($0.name, .anything) }).compactMap { field -> HCLField? in
                guard let change = patch[field.name] else { return self[field.name].map { HCLField(field.name, $0) } }
                if change.content == .null { return nil }
                return HCLField(field.name, self[field.name]?.patched(by: change, as: field.shape) ?? change)
            }
            return HCLValue(.object(fields))
        case (.list(let table), .list, .list), (.map(let table), .object, .object):
            let (own, changes) = (self.items, patch.items)
            guard own.count == changes.count else { return patch }
            return self.with(items: zip(own, changes).map { $0.patched(by: $1, as: .object(table)) })
        default: return patch
        }
    }

    /// Nil if nothing differs. The maps of both values must have the same keys.
    func patch(toward wanted: HCLValue, as shape: EntryShape) -> HCLValue? {
        switch (shape, self.content, wanted.content) {
        case (.object(let table), .object(let own), .object(let fields)):
            var changes = fields.compactMap { field -> HCLField? in
                guard let old = self[field.name] else { return field }
                let shape = table.first { $0.name == field.name }?.shape ?? .anything
                return old.patch(toward: field.value, as: shape).map { HCLField(field.name, $0) }
            }
            changes += own.filter { wanted[$0.name] == nil }.map { HCLField($0.name, HCLValue(.null)) }
            return changes.isEmpty ? nil : HCLValue(.object(changes))
        case (.list(let table), .list, .list), (.map(let table), .object, .object):
            let (own, items) = (self.items, wanted.items)
            guard own.count == items.count else { return wanted }
            let changes = zip(own, items).map { $0.patch(toward: $1, as: .object(table)) }
            if changes.allSatisfy({ $0 == nil }) { return nil }
            return self.with(items: changes.map { $0 ?? HCLValue(.object([])) })
        default: return self.says(wanted) ? nil : wanted
        }
    }
}

// MARK: - Durations

extension HCLValue {
    /// Durations are stored as text. Consul's Go client reads them only as nanoseconds, except in fields that are `shownAsText`.
    func withDurationsAsNumbers(_ shape: EntryShape) -> HCLValue {
        if shape.isDuration, case .text(let text) = self.content {
            let isNegative = text.hasPrefix("-")
            guard let duration = GoDuration.parse(isNegative ? String(text.dropFirst()) : text) else { return self }
            let number = Int64(clamping: duration.rawValue)
            return HCLValue(.integer(isNegative ? -number : number))
        }
        return self.changingObjects(of: shape) { fields, table in
            fields.map { field in
                guard let known = table.first(where: { $0.name == field.name }), !known.isShownAsText else {
                    return field
                }
                return HCLField(field.name, field.value.withDurationsAsNumbers(known.shape))
            }
        }
    }
}
