/// RE2 can't negate. So one of these expressions matches a text up to where it differs from all of these ASCII names. For `ab`, there
/// is `$|[^a]|a(?:$|[^b]|b.)`. The classes leave out other bytes than ASCII, which would cost much more.
public func beginnings(ofOthersThan names: [ArraySlice<UInt8>]) -> [String] {
    // RE2 refuses an expression for 4,400 names of 20 letters, which has about 3 MB.
    let maxLength: Int = 200_000
    let rests: [(letter: String, rests: [ArraySlice<UInt8>])] =
        Dictionary(grouping: names.filter { !$0.isEmpty }) { $0[$0.startIndex] }.sorted { $0.key < $1.key }
        .map { (#"\x{\#(String($0.key, radix: 16))}"#, $0.value.map { $0.dropFirst() }) }
    let end: String = names.contains(where: \.isEmpty) ? "" : "$|"
    var parts: [String] = ["\(end)[^[:^ascii:]/\(rests.map(\.letter).joined())]"]
    for (letter, rests) in rests {
        for rest in beginnings(ofOthersThan: rests) {
            if parts[parts.count - 1].utf8.count + rest.utf8.count > maxLength {
                parts.append(letter + rest)
            } else {
                parts[parts.count - 1] += "|" + letter + rest
            }
        }
    }
    return parts.map { "(?:\($0))" }
}
