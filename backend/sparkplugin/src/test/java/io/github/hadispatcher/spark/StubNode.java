package io.github.hadispatcher.spark;

import static org.junit.jupiter.api.Assertions.assertNotNull;

import com.fasterxml.jackson.databind.JsonNode;
import com.sun.net.httpserver.Headers;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.apache.spark.SparkConf;

/** A node on loopback that records requests, and answers as a test tells it to. */
final class StubNode implements AutoCloseable {
  /** How long tests wait for something that must happen. */
  static final long TIMEOUT_MILLIS = 60_000;

  /** An application that Mesos has accepted. */
  static final String RUNNING = "{'state':'RUNNING','applicationId':'fw','failoverTimeoutMs':3600000,'totals':[{'total':2}]}";

  static final class Request {
    final String line; // method and path
    final Headers headers;
    final JsonNode body;

    Request(HttpExchange exchange) throws IOException {
      line = exchange.getRequestMethod() + " " + exchange.getRequestURI().getPath();
      headers = exchange.getRequestHeaders();
      body = Nodes.JSON.readTree(exchange.getRequestBody());
    }
  }

  final BlockingQueue<Request> requests = new LinkedBlockingQueue<>();
  private final HttpServer server;
  private volatile Function<Request, String> answers;

  /** An answer is the status, a blank and the body, with ' for ". An empty one closes the connection. */
  StubNode(String... answers) {
    answer(answers);
    try {
      server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    server.createContext("/", this::handle);
    server.start();
  }

  /** Gives these answers in turn, and then repeats the last one. */
  void answer(String... all) {
    BlockingQueue<String> left = new LinkedBlockingQueue<>(Arrays.asList(all));
    answer(request -> left.size() > 1 ? left.poll() : left.peek());
  }

  void answer(Function<Request, String> answers) {
    this.answers = answers;
  }

  private void handle(HttpExchange exchange) throws IOException {
    Request request = new Request(exchange);
    String answer = answers.apply(request);
    requests.add(request);
    if (!answer.isEmpty()) {
      byte[] body = answer.substring(4).replace('\'', '"').getBytes(StandardCharsets.UTF_8);
      exchange.getResponseHeaders().set("Connection", "close");
      exchange.sendResponseHeaders(Integer.parseInt(answer.substring(0, 3)), body.length);
      exchange.getResponseBody().write(body);
    }
    exchange.close();
  }

  String url() {
    return "http://127.0.0.1:" + server.getAddress().getPort();
  }

  Request next() throws InterruptedException {
    return next(requests);
  }

  static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    T next = queue.poll(TIMEOUT_MILLIS, TimeUnit.MILLISECONDS);
    assertNotNull(next, "nothing came");
    return next;
  }

  static Nodes nodes(StubNode... all) {
    SparkConf conf = new SparkConf(false).set(Access.PREFIX + "tokenFile", "").set(Access.PREFIX + "ca", "");
    return Nodes.of(Arrays.stream(all).map(StubNode::url).collect(Collectors.joining(",")), conf);
  }

  static JsonNode json(String text) {
    try {
      return Nodes.JSON.readTree(text.replace('\'', '"'));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  public void close() {
    server.stop(0);
  }
}
