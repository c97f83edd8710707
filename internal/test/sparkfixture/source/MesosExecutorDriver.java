package org.apache.mesos;

import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.mesos.protobuf.ByteString;
import org.apache.mesos.v1.executor.Protos.Call;
import org.apache.mesos.v1.executor.Protos.Event;

/**
 * Replaces the class of the same name, whose native part our build of libmesos lacks: it was made for schedulers. This one
 * uses the agent's API for executors. The messages of both APIs have the same encoding.
 */
public class MesosExecutorDriver implements ExecutorDriver {
  private final Executor executor;
  private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final ExecutorService updates = Executors.newSingleThreadExecutor(); // in their order

  public MesosExecutorDriver(Executor executor) {
    this.executor = executor;
  }

  @Override
  public Protos.Status run() {
    try (DataInputStream in = new DataInputStream(post(call(Call.Type.SUBSCRIBE).setSubscribe(Call.Subscribe.getDefaultInstance())))) {
      while (handle(Event.parseFrom(record(in)))) {}
    } catch (IOException e) {
      executor.error(this, e.toString());
    }
    System.exit(0);
    return Protos.Status.DRIVER_STOPPED;
  }

  private boolean handle(Event event) throws IOException {
    switch (event.getType()) {
      case SUBSCRIBED:
        Event.Subscribed s = event.getSubscribed();
        executor.registered(this, Protos.ExecutorInfo.parseFrom(s.getExecutorInfo().toByteString()),
            Protos.FrameworkInfo.parseFrom(s.getFrameworkInfo().toByteString()), Protos.SlaveInfo.parseFrom(s.getAgentInfo().toByteString()));
        return true;
      case LAUNCH:
        executor.launchTask(this, Protos.TaskInfo.parseFrom(event.getLaunch().getTask().toByteString()));
        return true;
      case KILL:
        executor.killTask(this, Protos.TaskID.parseFrom(event.getKill().getTaskId().toByteString()));
        return true;
      case SHUTDOWN:
        executor.shutdown(this);
        return false;
      default:
        return true;
    }
  }

  @Override
  public Protos.Status sendStatusUpdate(Protos.TaskStatus status) {
    java.util.UUID random = java.util.UUID.randomUUID();
    ByteString uuid = ByteString.copyFrom(java.nio.ByteBuffer.allocate(16).putLong(random.getMostSignificantBits())
        .putLong(random.getLeastSignificantBits()).array());
    updates.execute(() -> {
      try {
        ByteString same = status.toBuilder().setUuid(uuid).setSource(Protos.TaskStatus.Source.SOURCE_EXECUTOR).build().toByteString();
        Call.Update update = Call.Update.newBuilder().setStatus(org.apache.mesos.v1.Protos.TaskStatus.parseFrom(same)).build();
        post(call(Call.Type.UPDATE).setUpdate(update)).close();
      } catch (IOException e) {
        executor.error(this, e.toString());
      }
    });
    return Protos.Status.DRIVER_RUNNING;
  }

  private static Call.Builder call(Call.Type type) {
    return Call.newBuilder().setType(type)
        .setExecutorId(org.apache.mesos.v1.Protos.ExecutorID.newBuilder().setValue(System.getenv("MESOS_EXECUTOR_ID")))
        .setFrameworkId(org.apache.mesos.v1.Protos.FrameworkID.newBuilder().setValue(System.getenv("MESOS_FRAMEWORK_ID")));
  }

  private InputStream post(Call.Builder call) throws IOException {
    String[] pid = System.getenv("MESOS_SLAVE_PID").split("@"); // process@host:port
    URI agent = URI.create("http://" + pid[1] + "/" + pid[0] + "/api/v1/executor");
    try {
      var response = http.send(HttpRequest.newBuilder(agent).header("Content-Type", "application/x-protobuf")
          .header("Accept", "application/x-protobuf").POST(HttpRequest.BodyPublishers.ofByteArray(call.build().toByteArray())).build(),
          BodyHandlers.ofInputStream());
      if (response.statusCode() >= 300) {
        throw new IOException(new String(response.body().readAllBytes()));
      }
      return response.body();
    } catch (InterruptedException e) {
      throw new IOException(e);
    }
  }

  /** Reads the length in decimal digits, a newline, and as many bytes. */
  private static byte[] record(DataInputStream in) throws IOException {
    int length = 0;
    for (int c = in.read(); c != '\n'; c = in.read()) {
      if (c < 0) {
        throw new EOFException("the agent is gone");
      }
      length = 10 * length + c - '0';
    }
    return in.readNBytes(length);
  }

  // Spark does not use these.

  @Override
  public Protos.Status start() {
    throw new UnsupportedOperationException();
  }

  @Override
  public Protos.Status stop() {
    throw new UnsupportedOperationException();
  }

  @Override
  public Protos.Status abort() {
    throw new UnsupportedOperationException();
  }

  @Override
  public Protos.Status join() {
    throw new UnsupportedOperationException();
  }

  @Override
  public Protos.Status sendFrameworkMessage(byte[] data) {
    throw new UnsupportedOperationException();
  }
}
