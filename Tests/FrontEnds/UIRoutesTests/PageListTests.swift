import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// The lists that only the web interface asks for.
@Suite(.inBothRoles) struct PageListTests {
    let fixture = APIFixture()

    private func write(_ keys: String...) async {
        for key in keys { #expect(await self.fixture.put("/v1/kv/\(key)", "12").short == "200 true") }
    }

    private func keys(_ rest: String) async -> String { await self.fixture.get("/v1/internal/ui/keys/\(rest)").short }

    @Test func aFolderShowsItsKeysAndHowManyAreInEachFolder() async {
        await self.write("a", "b/1", "b/c/2", "b/c/3", "d")
        #expect(
            await self.keys("")
                == #"200 {"Rows":[{"Key":"a","Size":2},{"Key":"b/","Keys":3},{"Key":"d","Size":2}],"HasMore":false}"#)
        #expect(
            await self.keys("b/") == #"200 {"Rows":[{"Key":"b/1","Size":2},{"Key":"b/c/","Keys":2}],"HasMore":false}"#)
        #expect(await self.keys("b/c") == #"200 {"Rows":[{"Key":"b/c/","Keys":2}],"HasMore":false}"#)
        #expect(await self.keys("x/") == #"200 {"Rows":[],"HasMore":false}"#)
    }

    @Test func aLongFolderComesInParts() async {
        await self.write("a/1", "a/2", "b", "c/1", "d")
        #expect(
            await self.keys("?limit=2")
                == #"200 {"Rows":[{"Key":"a/","Keys":2},{"Key":"b","Size":2}],"HasMore":true}"#)
        #expect(
            await self.keys("?limit=1&after=b") == #"200 {"Rows":[{"Key":"c/","Keys":1}],"HasMore":true}"#)
        #expect(
            await self.keys("?limit=1&after=c/") == #"200 {"Rows":[{"Key":"d","Size":2}],"HasMore":false}"#)
        for limit in ["0", "1001", "x"] {
            #expect(await self.keys("?limit=\(limit)").hasPrefix("400 Invalid limit"))
        }
    }

    @Test func aNodeHasTheNumbersOfItsServices() async {
        for body in [
            #"{"Node":"n1","Address":"10.0.0.1","NodeMeta":{"zone":"a"},"Service":{"Service":"web"}}"#,
            #"{"Node":"n1","Address":"10.0.0.1","NodeMeta":{"zone":"a"},"Service":{"Service":"api"},"Check":{"Name":"up","ServiceID":"api","Status":"critical"}}"#,
            #"{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"web"},"Check":{"CheckID":"serfHealth","Name":"agent","Status":"critical"}}"#,
        ] {
            #expect(await self.fixture.put("/v1/catalog/register", body).short == "200 true")
        }
        #expect(
            await self.fixture.get("/v1/health/nodes").body
                == #"[{"Name":"n1","Address":"10.0.0.1","Status":"passing","Instances":2,"Critical":1,"Meta":{"zone":"a"}},"#
                + #"{"Name":"n2","Address":"10.0.0.2","Status":"critical","Lost":true,"Instances":1,"Critical":1,"Meta":null}]"#
        )
    }
}

@Suite(.inBothRoles) struct PageListAccessTests {
    private let access = AccessFixture()

    @Test func keysThatTheTokenMayNotReadAreNeitherShownNorCounted() async throws {
        let root = await self.access.bootstrap()
        for key in ["config/a", "config/b", "secrets/c"] {
            #expect(await self.access.ask("PUT", "kv/\(key)", "1", as: root).status == 200)
        }
        let token = await self.access.token(#"key "config/a" { policy = "read" }"#, by: root)
        let answer = await self.access.ask("GET", "internal/ui/keys/", as: token)
        #expect(answer.body == #"{"Rows":[{"Key":"config/","Keys":1}],"HasMore":false}"#)
        #expect(answer["X-Consul-Results-Filtered-By-Acls"] == "true")
    }
}
