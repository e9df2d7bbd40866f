import AWS
import Testing
import WebClient

@Suite("Where a bucket is")
struct S3LocationTests {
    @Test(arguments: [
        ("plain", "https://s3.example", false, "plain.s3.example/"),
        ("plain", "https://s3.example", true, "s3.example/plain/"),
        ("with.dot", "https://s3.example", false, "s3.example/with.dot/"),
        ("plain", "http://127.0.0.1:9000/s3", false, "127.0.0.1:9000/s3/plain/"),
        ("plain", "http://localhost:9000", false, "localhost:9000/plain/"),
    ])
    func theBucketIsInTheHostWhereThatWorks(bucket: String, service: String, forced: Bool, expected: String) throws {
        var location = try #require(S3Location(bucket: bucket, folder: ""))
        location.forcesPathStyle = forced
        let url = location.address(at: try WebURL(service))
        #expect(url.authority + url.target == expected)
    }

    @Test func aURLNamesABucketAndAFolder() {
        #expect(S3Location(url: "s3://bucket//a/b/")?.url == "s3://bucket/a/b")
        #expect(["s3://", "s3://a@b/c", "s3://a?b", "bucket"].allSatisfy { S3Location(url: $0) == nil })
    }
}
