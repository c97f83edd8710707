package io.github.hadispatcher.spark;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a driver registered with the nodes until its context ends, in both modes. If the cluster has ended the
 * application or lost it, the driver continues with another one.
 */
final class Registration {
  /** What the modes do differently. */
  interface Mode {
    /** Gets executors from this application from now on. */
    void use(Application next, String applicationId);

    /** The application has ended, and its executors with it. */
    void leave(String reason);
  }

  /** What a registration needs from Spark. */
  interface Driver {
    /** Describes a new application. */
    ObjectNode specification();

    /** Fails the running jobs. Returns false if there is none. */
    boolean failJobs(String reason);

    /** Tells users why stages wait. Called every few seconds. */
    void explain(Application application);

    /** The first application has registered. */
    void running(String applicationId);

    /** Stops the context in the background, because it cannot go on. */
    void stop();

    /** The context is stopping. */
    void closed();
  }

  /** How long each request may take that ends something. */
  static final long STOP_MILLIS = 5_000;

  private static final Logger LOG = LoggerFactory.getLogger(Registration.class);
  private static final long EXPLAIN_MILLIS = 5_000;
  private static final long AGAIN_MILLIS = 1_000;

  private final Driver driver;
  private final Nodes nodes;
  private final Mode mode;
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(
          2,
          task -> {
            Thread thread = new Thread(task, "ha-dispatcher-timer");
            thread.setDaemon(true);
            return thread;
          });
  private volatile Application application; // null: not registered
  private volatile String applicationId; // the first one; null: not registered
  private volatile boolean ownFramework; // the driver brings a framework id, as in cluster mode
  private volatile boolean registered;
  private volatile boolean stopping;
  private volatile boolean ended; // for good, but not by the driver

  Registration(Driver driver, Nodes nodes, Mode mode) {
    this.driver = driver;
    this.nodes = nodes;
    this.mode = mode;
  }

  void start() {
    try {
      applicationId = register();
    } catch (IOException e) {
      throw new IllegalStateException("Cannot register the application: " + e.getMessage(), e);
    }
    driver.running(applicationId);
    every(application.failoverMillis() / 4, () -> application.heartbeat());
    every(EXPLAIN_MILLIS, () -> driver.explain(application));
  }

  /** Repeats a task until the driver stops. */
  void every(long millis, Runnable task) {
    timer.scheduleWithFixedDelay(task, millis, millis, TimeUnit.MILLISECONDS);
  }

  /** Does a task later, unless the driver stops or has another application by then. */
  void after(long millis, Runnable task) {
    Application its = application;
    if (!stopping) {
      timer.schedule(
          () -> {
            if (its == application) {
              task.run();
            }
          },
          millis,
          TimeUnit.MILLISECONDS);
    }
  }

  private String register() throws IOException {
    ObjectNode specification = driver.specification();
    ownFramework = specification.path("properties").has(Specification.FRAMEWORK);
    Application next = new Application(nodes, specification);
    String id;
    try {
      id = next.register();
    } catch (RefusedException e) {
      if (!e.isAboutId()) {
        throw e;
      }
      // Everybody sees ids, so a private queue refuses one with the name. Nothing has been registered.
      next = new Application(nodes, specification.put("id", Specification.id("")));
      id = next.register();
    }
    LOG.info("Registered as {}: {}", id, next.path);
    if (stopping) {
      next.stop(STOP_MILLIS);
      return id;
    }
    application = next;
    registered = true;
    mode.use(next, id);
    return id;
  }

  /** The current one; null: not registered. */
  Application application() {
    return application;
  }

  /** Spark's id of the application, which never changes; null: not registered. */
  String applicationId() {
    return applicationId;
  }

  /** Whether the application can still be used. */
  boolean active() {
    return registered && !stopping && !ended;
  }

  /**
   * Follows the state of the application. Called by the thread that reads it.
   *
   * @return false if nothing more is to be read
   */
  boolean changed(JsonNode app) {
    nodes.learn(app.path("nodes"));
    String state = app.path("state").asText();
    boolean stopped = app.hasNonNull("stoppedAt");
    boolean removed = state.equals("REMOVED");
    if (stopping || ended || !stopped && !removed) {
      return !(state.equals("STOPPED") || removed && stopped);
    }
    String reason = "The application was stopped: " + app.path("reason").asText("Mesos removed it") + ".";
    if (stopped && !app.path("expired").asBoolean()) {
      end(reason);
      return true;
    }
    if (!stopped) { // perhaps somebody wanted to end its jobs
      failJobs(reason);
    }
    if (ownFramework) { // which Mesos accepts only once
      end(reason);
    } else {
      registerAgain(reason);
    }
    return false;
  }

  /**
   * The nodes no longer know the application, as after a restore. They then give a driver in cluster mode a new
   * framework id. Called by the thread that reads its state.
   */
  void forgotten() {
    if (!stopping) {
      registerAgain("The cluster no longer knows the application.");
    }
  }

  private void registerAgain(String reason) {
    LOG.warn("{} Registering again.", reason);
    mode.leave(reason);
    application.stop(STOP_MILLIS);
    registered = false;
    while (!stopping) {
      try {
        Nodes.pause(AGAIN_MILLIS);
        register();
        return;
      } catch (RefusedException e) {
        end(reason + " It cannot register again: " + e.getMessage());
        return;
      } catch (IOException e) {
        LOG.warn("Cannot register again yet: {}", e.getMessage());
      }
    }
  }

  /** Stops the context, as with Spark's own cluster managers, so that a session can be created anew. */
  void end(String reason) {
    ended = true;
    LOG.error(reason);
    failJobs(reason);
    driver.stop();
  }

  /** Returns false if no job is running. */
  boolean failJobs(String reason) {
    return driver.failJobs(reason);
  }

  /**
   * The driver is stopping: only requests to the application are still possible.
   *
   * @return false if there is none, or the driver was already stopping
   */
  boolean close() {
    boolean first = registered && !stopping;
    stopping = true;
    timer.shutdownNow();
    driver.closed();
    return first;
  }
}
