/// Is told of work while it happens, and returns false to stop it. The result of stopped work means nothing. A step takes a few
/// nanoseconds: one instruction of a pattern, or one compared byte.
public typealias WorkMeter = @Sendable (_ steps: Int) -> Bool
