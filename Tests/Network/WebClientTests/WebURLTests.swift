import Testing
import WebClient

@Suite("URLs") struct WebURLTests {
    @Test(
        "Each part goes where it belongs",
        arguments: [
            ("http://a", "a:80", "/"), ("HTTPS://a?x=1", "a:443", "/?x=1"), ("http://u:p@A:8080/x#f", "A:8080", "/x"),
            ("http://:8080/x", "localhost:8080", "/x"), ("http://a:/", "a:80", "/"), ("http://[::1]/", "[::1]:80", "/"),
            ("http://[fe80::1%25eth0]:1/", "[fe80::1]:1", "/"),
            ("http://a/b c|?d=\"é%20|\"", "a:80", "/b%20c%7C?d=\"%C3%A9%20|\""),
            ("http://a/x@y:z//w", "a:80", "/x@y:z//w"),
        ])
    func parts(text: String, address: String, target: String) throws {
        let url = try WebURL(text)
        #expect(url.address == address && url.target == target)
    }

    @Test(
        "What can't be asked is refused",
        arguments: [
            "", "a", "a:80/x", "//a", "ftp://a", "http:", "http:/a", "http://", "http:///x", "http://a:b/",
            "http://a:65536/", "http://a:-1/", "http://a b/", "http://a%0D%0Ab/", "http://::1/", "http://[::1]x/",
        ])
    func refused(text: String) {
        #expect(throws: WebError.self) { try WebURL(text) }
    }

    @Test func whatOthersSeeHasNoUser() {
        #expect(WebURL.withoutUser("http://u:p@ss@a:x/b@c") == "http://a:x/b@c")
        #expect(WebURL.withoutUser("http://a/b@c") == "http://a/b@c")
        #expect(WebURL.withoutUser("a@b") == "a@b")
    }
}
