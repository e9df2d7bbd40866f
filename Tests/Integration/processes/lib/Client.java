// Uses the API with the defaults of Java's HttpClient. Arguments: the URLs for HTTP and HTTPS, the file of the CA, and a token.
import java.io.FileInputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.stream.IntStream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

public class Client {
    static String token;

    static HttpRequest.Builder request(String url) {
        return HttpRequest.newBuilder(URI.create(url)).header("X-Consul-Token", token);
    }

    public static void main(String[] words) throws Exception {
        token = words[3];
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(words[2])));
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        var client = HttpClient.newBuilder().sslContext(tls).build();
        var key = "/v1/kv/shop/java?raw";

        // Without TLS, each request offers an upgrade.
        var plain = client.send(request(words[0] + key).build(), BodyHandlers.ofString());
        System.out.println(plain.version() + " " + plain.headers().firstValue("Connection").orElse("open"));

        var first = client.send(request(words[1] + key).build(), BodyHandlers.ofString());
        var blocking = request(words[1] + key + "&index=" + first.headers().firstValue("X-Consul-Index").get()).build();
        var waiting = IntStream.range(0, 100).mapToObj(n -> client.sendAsync(blocking, BodyHandlers.ofString())).toList();
        client.send(request(words[1] + key).PUT(HttpRequest.BodyPublishers.ofString("new")).build(), BodyHandlers.ofString());
        var count = waiting.stream().filter(answer -> answer.join().body().equals("new")).count();
        System.out.println(first.version() + " " + waiting.get(0).join().body() + " " + count);
    }
}
