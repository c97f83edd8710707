package io.github.hadispatcher.spark;

import static io.github.hadispatcher.spark.StubNode.TIMEOUT_MILLIS;
import static io.github.hadispatcher.spark.StubNode.json;
import static io.github.hadispatcher.spark.StubNode.nodes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.Arrays;
import java.util.Collections;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import org.apache.spark.SparkConf;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class NodesTest {
  private static final String OK = "200 {'ok':true}";
  private static final String BUSY = "503 {'message':'no leader'}";

  private final StubNode first = new StubNode(OK);
  private final StubNode second = new StubNode(OK);
  private final Nodes nodes = nodes(first, second);

  @AfterEach
  void close() {
    first.close();
    second.close();
  }

  private JsonNode send(long millis) throws IOException {
    return nodes.send("POST", "/v1/apps", Collections.singletonMap("id", "a"), millis);
  }

  @Test
  void anUntrustedCertificateIsRefusedWithTheSettingsToChange(@TempDir Path dir) throws Exception {
    File file = dir.resolve("keys").toFile();
    String keytool = System.getProperty("java.home") + "/bin/keytool";
    ProcessBuilder create =
        new ProcessBuilder(keytool, "-genkeypair", "-keyalg", "EC", "-dname", "CN=node", "-storetype", "PKCS12", "-storepass", "secret",
            "-keystore", file.getPath());
    assertEquals(0, create.start().waitFor());
    KeyStore store = KeyStore.getInstance("PKCS12");
    try (InputStream in = new FileInputStream(file)) {
      store.load(in, "secret".toCharArray());
    }
    KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
    keys.init(store, "secret".toCharArray());
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), null, null);
    HttpsServer node = HttpsServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    node.setHttpsConfigurator(new HttpsConfigurator(context));
    node.start();
    try {
      Nodes untrusted = Nodes.of("https://127.0.0.1:" + node.getAddress().getPort(), new SparkConf(false));
      String message = assertThrows(RefusedException.class, () -> untrusted.send("GET", "/v1/apps", null, 0)).getMessage();
      assertTrue(message.contains("set spark.mesos.dispatcher.client.ca "), message);
      assertTrue(message.contains("driverDefault.spark.mesos.dispatcher.client.ca "), message);
    } finally {
      node.stop(0);
    }
  }

  @Test
  void aNodeThatFailsIsTriedLastFromThenOn() throws IOException {
    for (String failure : new String[] {"", BUSY, "429 {}", "404 {}", "501 {}"}) {
      first.answer(failure);
      first.requests.clear();
      Nodes both = nodes(first, second);
      for (int i = 0; i < 2; i++) {
        assertEquals(json("{'ok':true}"), both.send("POST", "/v1/apps", "body", 0));
      }
      assertEquals(1, first.requests.size(), failure);
    }
  }

  @Test
  void allAttemptsOfARequestHaveOneKeyAndTheNextRequestHasAnother() throws Exception {
    first.answer("", OK);
    second.answer(BUSY);
    send(TIMEOUT_MILLIS);
    String key = first.next().headers.getFirst("Idempotency-Key");
    assertEquals(key, second.next().headers.getFirst("Idempotency-Key"));
    assertEquals(key, first.next().headers.getFirst("Idempotency-Key"));
    send(0);
    assertNotEquals(key, first.next().headers.getFirst("Idempotency-Key"));
  }

  @Test
  void whenTheTimeIsOverTheErrorNamesANodeAndItsReason() {
    first.answer(BUSY);
    second.answer(BUSY);
    IOException e = assertThrows(IOException.class, () -> send(0));
    assertEquals(second.url() + ": no leader", e.getMessage());
    assertFalse(e instanceof RefusedException);
  }

  @Test
  void aRefusalIsNotRepeated() {
    first.answer("400 {'message':'no name'}", "409 {'message':'in use'}", "401 {}");
    assertEquals("no name", assertThrows(RefusedException.class, () -> send(TIMEOUT_MILLIS)).getMessage());
    assertThrows(RefusedException.Conflict.class, () -> send(TIMEOUT_MILLIS));
    assertTrue(assertThrows(RefusedException.class, () -> send(TIMEOUT_MILLIS)).getMessage().contains("tokenFile"));
    assertEquals(3, first.requests.size());
    assertEquals(0, second.requests.size());
  }

  @Test
  void anApplicationIsOnlyUnknownIfEveryNodeSaysSo() throws IOException {
    first.answer("404 {}");
    second.answer(BUSY, OK, "404 {}");
    assertTrue(send(TIMEOUT_MILLIS).has("ok"));
    assertThrows(RefusedException.class, () -> send(TIMEOUT_MILLIS));
  }

  @Test
  void membersAreAddedAndTheGivenAddressesStay() throws IOException {
    Nodes one = nodes(first);
    one.learn(json("['" + second.url() + "']"));
    one.learn(json("['" + second.url() + "']"));
    assertEquals(2, one.count());
    first.answer(BUSY);
    assertTrue(one.send("GET", "/v1/apps", null, 0).has("ok"));
  }

  @Test
  void httpsIsNeverReplacedByHttp() {
    Nodes secure = Nodes.of("https://127.0.0.1:1", new SparkConf(false));
    secure.learn(json("['http://127.0.0.1:2','https://[::1]:3']"));
    assertEquals(2, secure.count());
  }

  @Test
  void theMasterNamesNodesWithOrWithoutAScheme() throws Exception {
    first.answer(BUSY);
    Nodes.of(first.url().substring("http://".length()) + "/ , " + second.url() + ",", new SparkConf(false)).send("GET", "/p", null, 0);
    assertEquals("GET /p", first.next().line);
    assertEquals("GET /p", second.next().line);
    assertThrows(IllegalArgumentException.class, () -> Nodes.of(",", new SparkConf(false)));
  }

  @Test
  void theSecretOfAnApplicationIsNotUsedToRegisterAnother() throws Exception {
    nodes.authenticate("app_secret");
    nodes.send("GET", Application.PATH + "a", null, 0);
    assertEquals("Bearer app_secret", first.next().headers.getFirst("Authorization"));
    send(0);
    assertNull(first.next().headers.getFirst("Authorization"));
  }

  @Test
  void eachStreamComesFromAnotherNode() throws IOException {
    for (int i = 0; i < 2; i++) {
      nodes.stream("/events", null, (int) TIMEOUT_MILLIS).close();
    }
    assertEquals(Arrays.asList(1, 1), Arrays.asList(first.requests.size(), second.requests.size()));
    for (int i = 0; i < 2; i++) {
      nodes.connect("/tasks", "body", (int) TIMEOUT_MILLIS).close();
    }
    assertEquals(Arrays.asList(2, 2), Arrays.asList(first.requests.size(), second.requests.size()));
  }
}
