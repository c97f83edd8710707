package io.github.hadispatcher.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.spark.SparkConf;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class SendToConnectedTest {
  private static final int TIMEOUT_MILLIS = 60_000;

  private final AtomicInteger requests = new AtomicInteger();
  private HttpServer leader;
  private Nodes nodes;

  @BeforeEach
  void connect() throws IOException {
    leader = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
    leader.createContext("/tasks", exchange -> respond(exchange, 200));
    leader.start();
    nodes = Nodes.of("http://127.0.0.1:" + leader.getAddress().getPort(), new SparkConf(false));
    nodes.connect("/tasks", "", TIMEOUT_MILLIS).close();
  }

  @AfterEach
  void stop() {
    leader.stop(0);
  }

  private static void respond(HttpExchange exchange, int status) throws IOException {
    Nodes.JSON.readTree(exchange.getRequestBody());
    exchange.sendResponseHeaders(status, 1);
    exchange.getResponseBody().write('7');
    exchange.close();
  }

  @Test
  void aBusyLeaderIsAskedAgain() throws IOException {
    leader.createContext("/answer", exchange -> respond(exchange, requests.incrementAndGet() < 3 ? 503 : 200));
    assertEquals(7, nodes.sendToConnected("/answer", new byte[100_000], TIMEOUT_MILLIS).asInt());
    assertEquals(3, requests.get());
  }

  @Test
  void aRefusalIsFinal() {
    leader.createContext("/answer", exchange -> respond(exchange, requests.incrementAndGet() == 1 ? 409 : 200));
    assertThrows(RefusedException.Conflict.class, () -> nodes.sendToConnected("/answer", "", TIMEOUT_MILLIS));
  }

  @Test
  void aSlowUploadIsBrokenOff() {
    leader.createContext(
        "/answer",
        exchange -> {
          while (exchange.getRequestBody().read(new byte[8 << 10]) >= 0) {
            Nodes.pause(1);
          }
        });
    IOException e = assertThrows(IOException.class, () -> nodes.sendToConnected("/answer", new byte[Batches.MOST_BYTES], 200));
    assertTrue(e.getMessage().contains("bytes were sent"), e.getMessage());
  }
}
