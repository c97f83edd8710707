package io.github.hadispatcher.spark;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Reads the events of an application. If a stream breaks, the next node continues after the last
 * event, so none is lost. The thread ends with the application.
 */
final class EventStream extends Thread {
  /** Receives the events, all in one thread. */
  interface Listener {
    /** A snapshot follows: all executors, then the application. */
    void snapshot();

    /** @return false if no more events are needed */
    boolean event(JsonNode event);

    /** The nodes no longer know the application. */
    void forgotten(String reason);
  }

  private static final Logger LOG = LoggerFactory.getLogger(EventStream.class);
  private static final int SILENCE_MILLIS = 45_000; // three heartbeats
  private static final int FIRST_PAUSE_MILLIS = 20;
  private static final int LONGEST_PAUSE_MILLIS = 1_000;

  private final Nodes nodes;
  private final String path;
  private final Listener listener;
  private String position; // the last id; null: start with a snapshot
  private int pause = FIRST_PAUSE_MILLIS;
  private final long failoverMillis; // how long to retry while no node knows the application
  private int lacking; // responses in a row that the application is unknown
  private long lackingSince; // System.nanoTime() of the first

  EventStream(Nodes nodes, Application application, Listener listener) {
    super("ha-dispatcher-events");
    setDaemon(true);
    this.nodes = nodes;
    this.path = application.path + "/events";
    this.listener = listener;
    this.failoverMillis = application.failoverMillis();
  }

  @Override
  public void run() {
    while (true) {
      try {
        if (!read()) {
          return;
        }
      } catch (RefusedException e) {
        LOG.warn("The events cannot be read: {}", e.getMessage());
      } catch (Nodes.LackingException e) {
        // A backup may still bring it back.
        lackingSince = lacking++ == 0 ? System.nanoTime() : lackingSince;
        if (lacking >= nodes.count()
            && System.nanoTime() - lackingSince >= TimeUnit.MILLISECONDS.toNanos(failoverMillis)) {
          listener.forgotten(e.getMessage());
          return;
        }
      } catch (IOException e) {
        LOG.debug("the stream of events ended", e);
      }
      try {
        Nodes.pause(pause);
      } catch (IOException e) {
        return;
      }
      pause = Math.min(2 * pause, LONGEST_PAUSE_MILLIS);
    }
  }

  /** Reads one stream to its end. Returns false if the application has ended. */
  private boolean read() throws IOException {
    if (position == null) {
      listener.snapshot();
    }
    try (BufferedReader in =
        new BufferedReader(
            new InputStreamReader(
                nodes.stream(path, position, SILENCE_MILLIS), StandardCharsets.UTF_8))) {
      String id = position;
      StringBuilder data = new StringBuilder();
      for (String line = in.readLine(); line != null; line = in.readLine()) {
        if (line.startsWith("id:")) {
          id = line.substring(3).trim();
        } else if (line.startsWith("data:")) {
          data.append(line, 5, line.length());
        } else if (line.isEmpty()) {
          if (data.length() > 0 && !tell(Nodes.JSON.readTree(data.toString()))) {
            return false;
          }
          data.setLength(0);
          position = id;
          pause = FIRST_PAUSE_MILLIS;
          lacking = 0;
        }
      }
    }
    return true;
  }

  private boolean tell(JsonNode event) {
    if (event.path("type").asText().equals("reset")) {
      listener.snapshot();
      return true;
    }
    return listener.event(event);
  }
}
