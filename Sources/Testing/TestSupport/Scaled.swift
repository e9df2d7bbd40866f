#if DEBUG
private let divisor: Int = 10
#else
private let divisor: Int = 1
#endif

/// The rounds of a seeded test, or a floor on what they cover: `count` in an optimized build, and a tenth in a debug build.
/// It rounds down, so a debug build need not see an event that is expected less than ten times.
public func scaled(_ count: Int) -> Int { count / divisor }

/// All seeds in an optimized build. A debug build gets the first tenth, and at least one.
public func scaled<Seeds: Collection>(seeds: Seeds) -> [Seeds.Element] {
    Array(seeds.prefix(max(1, scaled(seeds.count))))
}
