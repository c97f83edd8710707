package io.github.hadispatcher.spark;

import static io.github.hadispatcher.spark.StubNode.RUNNING;
import static io.github.hadispatcher.spark.StubNode.json;
import static io.github.hadispatcher.spark.StubNode.next;
import static io.github.hadispatcher.spark.StubNode.nodes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class RegistrationTest implements Registration.Driver, Registration.Mode {
  private static final String EXPIRED = "{'state':'STOPPED','stoppedAt':'then','expired':true,'reason':'silent'}";

  private final StubNode node = new StubNode("201 " + RUNNING);
  private final Registration registration = new Registration(this, nodes(node), this);
  private final List<String> told = new ArrayList<>();
  private String properties = "{}";
  private int applications;

  @AfterEach
  void close() {
    registration.close();
    node.close();
  }

  @Override
  public ObjectNode specification() {
    return (ObjectNode) json("{'id':'a" + applications++ + "','properties':" + properties + "}");
  }

  @Override
  public boolean failJobs(String reason) {
    return told.add("fail jobs");
  }

  @Override
  public void explain(Application application) {}

  @Override
  public void running(String applicationId) {}

  @Override
  public void closed() {}

  @Override
  public void stop() {
    told.add("stop");
  }

  @Override
  public void use(Application next, String applicationId) {
    told.add("use " + next.path.substring(Application.PATH.length()));
  }

  @Override
  public void leave(String reason) {
    told.add("leave");
  }

  private void assertTold(String... all) {
    assertEquals(Arrays.asList(all), told);
  }

  @Test
  void itWaitsUntilMesosHasAcceptedTheApplication() throws InterruptedException {
    node.answer("503 {}", "201 {'state':'STARTING','applicationId':'fw','secret':'app_s'}", "200 " + RUNNING);
    registration.start();
    assertEquals("fw", registration.applicationId());
    assertTold("use a0");
    for (int i = 0; i < 3; i++) {
      assertEquals("a0", node.next().body.get("id").asText());
    }
    registration.application().heartbeat();
    assertEquals("Bearer app_s", node.next().headers.getFirst("Authorization"));
  }

  @Test
  void aRefusalFailsTheStartWithItsReason() {
    node.answer("400 {'message':'no Spark home'}");
    assertTrue(assertThrows(IllegalStateException.class, registration::start).getMessage().endsWith("no Spark home"));
    assertFalse(registration.close());
  }

  @Test
  void aPrivateQueueGetsOneIdWithoutTheName() throws InterruptedException {
    node.answer("400 {'message':'Malformed request: \\u0027id\\u0027: the queue is private'}", "503 {}", "201 " + RUNNING);
    registration.start();
    assertEquals("a0", node.next().body.get("id").asText());
    String id = node.next().body.get("id").asText();
    assertTrue(id.matches("spark-[0-9a-f-]{36}"), id);
    assertEquals(id, node.next().body.get("id").asText());
    assertTold("use " + id);
  }

  @Test
  void anExpiredApplicationIsReplacedAndSparkKeepsItsId() {
    registration.start();
    assertTrue(registration.changed(json(RUNNING)));
    node.answer("201 " + RUNNING.replace("fw", "another"));
    assertFalse(registration.changed(json(EXPIRED)));
    assertTold("use a0", "leave", "use a1");
    assertEquals("fw", registration.applicationId());
    assertTrue(registration.active());
  }

  @Test
  void jobsFailIfMesosHasRemovedTheApplication() {
    registration.start();
    registration.changed(json("{'state':'REMOVED'}"));
    assertTold("use a0", "fail jobs", "leave", "use a1");
  }

  @Test
  void theContextStopsIfAnOperatorStopsTheApplication() {
    registration.start();
    registration.changed(json("{'state':'STOPPING','stoppedAt':'then'}"));
    assertFalse(registration.changed(json("{'state':'STOPPED','stoppedAt':'then'}")));
    assertTold("use a0", "fail jobs", "stop");
    assertFalse(registration.active());
  }

  @Test
  void theContextStopsIfItMayNotRegisterAgain() {
    registration.start();
    node.answer("403 {}");
    registration.forgotten();
    assertTold("use a0", "leave", "fail jobs", "stop");
  }

  @Test
  void aContextInClusterModeEndsWithItsApplication() {
    properties = "{'" + Specification.FRAMEWORK + "':'fw'}";
    registration.start();
    registration.changed(json(EXPIRED));
    assertTold("use a0", "fail jobs", "stop");
  }

  @Test
  void aContextInClusterModeRegistersAgainAfterARestore() {
    properties = "{'" + Specification.FRAMEWORK + "':'fw'}";
    registration.start();
    registration.forgotten();
    assertTold("use a0", "leave", "use a1");
  }

  @Test
  void aDriverThatStopsDoesNotRegisterAgain() {
    registration.start();
    assertTrue(registration.close());
    assertFalse(registration.close());
    registration.changed(json(EXPIRED));
    registration.forgotten();
    assertTold("use a0");
  }

  @Test
  void aStopDuringAnOutageReachesTheNodesLater() throws InterruptedException {
    registration.start();
    node.answer("503 {}");
    registration.application().stop(1);
    BlockingQueue<String> served = new LinkedBlockingQueue<>();
    node.requests.clear();
    node.next();
    node.next(); // it has not given up
    node.answer(
        request -> {
          served.add(request.line);
          return "200 {}";
        });
    assertEquals("DELETE /v1/apps/a0", next(served));
  }

  @Test
  void laterContextsAddANumberToTheFrameworkId() {
    for (String id : new String[] {"given", "given-0001", "given-0002"}) {
      assertEquals(id, SparkDriver.nextFramework("given"));
    }
    assertEquals("other", SparkDriver.nextFramework("other"));
  }
}
