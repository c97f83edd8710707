package io.github.hadispatcher.spark;

import java.util.Map;
import org.apache.spark.util.ShutdownHookManager;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Ends the JVM with the application's main method, as spark-submit does on request since Spark 4.1: with 0 if it
 * returns, and with 1 if it throws. Where spark-submit exits by itself, its thread never ends, and this has no effect.
 */
final class MainExit implements Thread.UncaughtExceptionHandler {
  private static final Logger LOG = LoggerFactory.getLogger(MainExit.class);
  private static final String PROPERTY = "spark.submit.callSystemExitOnMainExit";
  private static final long CHECK_MILLIS = 5;

  private static boolean installed;
  private static volatile boolean threw;

  private final Thread main;
  private final Thread.UncaughtExceptionHandler replaced;

  private MainExit(Thread main, Thread.UncaughtExceptionHandler replaced) {
    this.main = main;
    this.replaced = replaced;
  }

  /** May be called on any thread. The effect outlasts the context. */
  static synchronized void install() {
    // Like Spark, this reads the settings of spark-submit, and not those of the context.
    if (installed || !Boolean.parseBoolean(System.getProperty(PROPERTY, "").trim())) {
      return;
    }
    installed = true;
    for (Map.Entry<Thread, StackTraceElement[]> thread : Thread.getAllStackTraces().entrySet()) {
      if (inSparkSubmit(thread.getValue()) && watch(thread.getKey())) {
        return;
      }
    }
    LOG.warn("{} has no effect, because spark-submit is not running a main method", PROPERTY);
  }

  private static boolean inSparkSubmit(StackTraceElement[] stack) {
    return stack.length > 0 && stack[stack.length - 1].getClassName().equals("org.apache.spark.deploy.SparkSubmit");
  }

  /** Returns false if it is too late to learn how the thread ends. */
  private static boolean watch(Thread main) {
    intercept(main);
    if (!inSparkSubmit(main.getStackTrace())) {
      return false;
    }
    Thread watcher = new Thread(() -> exitAfter(main), "ha-dispatcher-main-exit");
    watcher.setDaemon(true);
    watcher.start();
    return true;
  }

  private static void intercept(Thread main) {
    Thread.UncaughtExceptionHandler current = main.getUncaughtExceptionHandler();
    if (!(current instanceof MainExit)) {
      main.setUncaughtExceptionHandler(new MainExit(main, current));
    }
  }

  @Override
  public void uncaughtException(Thread thread, Throwable cause) {
    // Libraries also call this to report errors that the thread survives.
    if (Thread.currentThread() != main || survives()) {
      replaced.uncaughtException(thread, cause);
      return;
    }
    // As in Spark, the application's handler is not called. It might block, or exit with another code.
    System.err.print("Exception in thread \"" + thread.getName() + "\" ");
    cause.printStackTrace();
  }

  /** Records and reports whether the main method is still running. */
  private boolean survives() {
    threw = true; // in case there is no memory left to look at the stack
    threw = !inSparkSubmit(Thread.getAllStackTraces().get(main));
    return !threw;
  }

  private static void exitAfter(Thread main) {
    while (main.isAlive()) {
      intercept(main); // Java doesn't announce that the application has set a handler of its own
      try {
        main.join(CHECK_MILLIS);
      } catch (InterruptedException e) {
        LOG.debug("still waiting for the main method", e);
      }
    }
    if (isKeptAlive() && !ShutdownHookManager.inShutdown()) {
      System.exit(threw ? 1 : 0);
    }
  }

  /** If not, the JVM ends by itself with the right code. */
  private static boolean isKeptAlive() {
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      if (!thread.isDaemon() && !thread.getName().equals("DestroyJavaVM")) {
        return true;
      }
    }
    return false;
  }
}
