package phalanx.kafka.differential;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.stream.Collectors;

/**
 * Lends the generator, the steps and the known differences to {@code test_differential.py}, so that the
 * judges' shared core disturbs the cluster. Its argument is a port. A request is a line of fields, separated
 * by tabs. Its response is a line with {@code ok} or {@code error}, a tab, and the result.
 */
final class Driver {
    private static final int BACKLOG = 1024;

    /** A connection keeps its clients for one program after another. */
    private Clients clients;
    private Run run;

    public static void main(String[] arguments) throws Exception {
        var loopback = InetAddress.getByName("127.0.0.1");
        try (var listener = new ServerSocket(Integer.parseInt(arguments[0]), BACKLOG, loopback)) {
            System.out.println("ready");
            while (true) {
                var socket = listener.accept();
                new Thread(() -> new Driver().serve(socket)).start();
            }
        }
    }

    private void serve(Socket socket) {
        try (socket) {
            var reader = new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8);
            var input = new BufferedReader(reader);
            var output = new PrintWriter(socket.getOutputStream(), true, StandardCharsets.UTF_8);
            for (var line = input.readLine(); line != null; line = input.readLine()) {
                output.println(respond(List.of(line.split("\t", -1))).replace('\n', ' '));
            }
        } catch (Exception error) {
            error.printStackTrace();
        } finally {
            if (clients != null) {
                clients.close();
            }
        }
    }

    private String respond(List<String> request) {
        try {
            return "ok\t" + result(request.get(0), request.subList(1, request.size()));
        } catch (Exception error) {
            error.printStackTrace();
            return "error\t" + error;
        }
    }

    private String result(String call, List<String> fields) throws Exception {
        switch (call) {
            case "connect" -> clients = new Clients(fields.get(0));
            case "begin" -> run = new Run(clients, fields.get(0) + "-");
            case "end" -> run.cleanUp();
            case "take" -> {
                return run.outcome(Step.parse(fields.get(0)));
            }
            case "generate" -> {
                long seed = Long.parseLong(fields.get(0));
                var steps = Generator.program(seed, Theme.of(seed)).stream();
                return steps.map(Step::toString).collect(Collectors.joining("\t"));
            }
            case "classify" -> {
                var program = fields.subList(2, fields.size()).stream().map(Step::parse).toList();
                var difference = new Difference(program, fields.get(0), fields.get(1));
                return Harmless.of(difference).map(Harmless::name).orElseGet(difference::kind);
            }
            default -> throw new IllegalArgumentException(call);
        }
        return "";
    }
}
