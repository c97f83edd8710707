package io.github.hadispatcher.spark;

import static io.github.hadispatcher.spark.StubNode.TIMEOUT_MILLIS;
import static io.github.hadispatcher.spark.StubNode.json;
import static io.github.hadispatcher.spark.StubNode.nodes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class EventStreamTest implements EventStream.Listener {
  private final StubNode first = new StubNode("503 {}");
  private final StubNode second = new StubNode("503 {}");
  private final List<String> told = new ArrayList<>();

  @AfterEach
  void close() {
    first.close();
    second.close();
  }

  @Override
  public void snapshot() {
    told.add("snapshot");
  }

  @Override
  public boolean event(JsonNode event) {
    told.add(event.path("event").asText());
    return !event.path("event").asText().equals("end");
  }

  @Override
  public void forgotten(String reason) {
    told.add("forgotten");
  }

  private static String event(int id, String name) {
    return "id: " + id + "\ndata: {'event':'" + name + "'}\n\n";
  }

  /** Reads the events of an application that gives up at once if the nodes do not know it. */
  private void read() throws InterruptedException {
    Nodes nodes = nodes(first, second);
    EventStream stream = new EventStream(nodes, new Application(nodes, (ObjectNode) json("{'id':'a'}")), this);
    stream.start();
    stream.join(TIMEOUT_MILLIS);
    assertFalse(stream.isAlive());
  }

  @Test
  void theNextNodeContinuesAfterTheLastCompleteEvent() throws InterruptedException {
    first.answer("200 " + event(1, "one") + ": heartbeat\n\nid: 2\ndata: {'eve");
    second.answer("200 " + event(2, "two") + event(3, "end"));
    read();
    assertEquals(Arrays.asList("snapshot", "one", "two", "end"), told);
    assertNull(first.next().headers.getFirst("Last-Event-ID"));
    assertEquals("1", second.next().headers.getFirst("Last-Event-ID"));
  }

  @Test
  void aResetBeginsAnotherSnapshot() throws InterruptedException {
    first.answer("200 " + event(1, "one") + "data: {'type':'reset'}\n\n" + event(9, "end"));
    read();
    assertEquals(Arrays.asList("snapshot", "one", "snapshot", "end"), told);
  }

  @Test
  void errorsAndOneNodeThatLacksTheApplicationAreOutlasted() throws InterruptedException {
    first.answer("200 " + event(1, "one"), "404 {}", "404 {}");
    second.answer("403 {}", "200 " + event(2, "two"), "200 " + event(3, "end"));
    read();
    assertEquals(Arrays.asList("snapshot", "one", "two", "end"), told);
  }

  @Test
  void anApplicationThatNoNodeKnowsIsForgotten() throws InterruptedException {
    first.answer("200 " + event(1, "one"), "404 {}");
    second.answer("404 {}");
    read();
    assertEquals(Arrays.asList("snapshot", "one", "forgotten"), told);
  }
}
