internal import COpenSSL

/// MD5, for the checksums that S3 demands. It has no security function.
public enum MD5 {
    /// 16 bytes.
    public static func hash(_ bytes: UnsafeRawBufferPointer) -> [UInt8] {
        var context: MD5_CTX = .init()
        var digest: [UInt8] = [UInt8](repeating: 0, count: Int(MD5_DIGEST_LENGTH))
        _ = MD5_Init(&context)
        _ = MD5_Update(&context, bytes.baseAddress, bytes.count)
        _ = MD5_Final(&digest, &context)
        return digest
    }
}
