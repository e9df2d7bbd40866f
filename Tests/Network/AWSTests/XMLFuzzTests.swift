import AWS
import TestSupport
import Testing

struct XMLFuzzTests {
    private static let samples = [
        #"<?xml version="1.0"?><Error><Code>Slow&amp;Down</Code><Message>&#x41;&#66; &lt;</Message><Empty/></Error>"#,
        #"<Error xmlns="a"><!-- b --><Code>\n A </Code><Code>ü</Code><Inner><Code>C</Code></Inner></Error>"#,
    ]

    @Test func damagedDocumentsAreReadOrRefusedAndNeverGrow() {
        let words = [
            "<", ">", "</", "/>", "<a>", "</Code>", "<Code>", "&", ";", "&#", "&#xD800;", "&#x110000;", "<!", "<?",
        ]
        var found = 0
        for bytes in Mutations(of: Self.samples.map { Array($0.utf8) }, words: words, count: 10_000) {
            guard let document = XMLTexts(bytes) else { continue }
            let texts = document["Error/Code"] + document["Error/Message"]
            // A byte that is no UTF-8 becomes three.
            #expect(texts.joined().utf8.count <= 3 * bytes.count)
            found += texts.count
        }
        #expect(found > scaled(1000))
    }
}
