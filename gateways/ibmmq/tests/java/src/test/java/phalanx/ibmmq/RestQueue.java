package phalanx.ibmmq;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Base64;

/** The manual's client of the REST API. */
record RestQueue(String server, String name, String user, String password) {
    static final HttpClient HTTP = HttpClient.newHttpClient();

    /** POST puts the text. DELETE gets a message, with a query such as "?wait=5000". */
    HttpResponse<String> call(String method, String query, String text)
            throws IOException, InterruptedException {
        var url = server + "/ibmmq/rest/v3/messaging/qmgr/QM1/queue/" + name + "/message" + query;
        var login = Base64.getEncoder().encodeToString((user + ":" + password).getBytes(UTF_8));
        var request = HttpRequest.newBuilder(URI.create(url))
                .header("Authorization", "Basic " + login)
                .header("ibm-mq-rest-csrf-token", "x")
                .header("Content-Type", "text/plain;charset=utf-8")
                .method(method, BodyPublishers.ofString(text));
        return HTTP.send(request.build(), BodyHandlers.ofString());
    }
}
