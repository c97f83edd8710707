package io.github.hadispatcher.spark;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.DAGScheduler;
import org.apache.spark.scheduler.TaskInfo;
import org.apache.spark.scheduler.TaskSchedulerImpl;
import org.apache.spark.scheduler.TaskSetManager;
import org.apache.spark.storage.BlockManagerId;
import scala.Option;
import scala.Tuple2;
import scala.collection.Iterator;

/** Spark's task scheduler, which also tells what fine-grained mode has to know about executors. */
final class FineScheduler extends TaskSchedulerImpl {
  private final Map<String, Integer> checks = new ConcurrentHashMap<>(); // since the last heartbeat, by executor
  private Consumer<String> chosen; // see choose; null outside of it. This object is its lock.

  FineScheduler(SparkContext context) {
    super(context);
  }

  @Override
  public String logName() {
    return TaskSchedulerImpl.class.getName();
  }

  @Override
  @SuppressWarnings({"rawtypes", "unchecked"}) // Spark 3 and 4 have other types for lists
  public boolean executorHeartbeatReceived(
      String executor, Tuple2[] accumulators, BlockManagerId blockManager, scala.collection.mutable.Map metrics) {
    checks.replace(executor, 0);
    return super.executorHeartbeatReceived(executor, accumulators, blockManager, metrics);
  }

  /**
   * Returns how often this was called since the last heartbeat. Spark itself ends silent executors only if its own backends
   * have started them. Checks are counted, not seconds: while the driver sleeps, no executor is to blame.
   */
  int check(String executor) {
    return checks.merge(executor, 1, Integer::sum);
  }

  void forget(String executor) {
    checks.remove(executor);
  }

  /**
   * Runs resourceOffers, and passes on the executor of each task before Spark's listeners hear of the task. Spark's UI
   * does not count the start of a task on an executor that it does not know yet, but it counts the end.
   */
  synchronized <T> T choose(Supplier<T> resourceOffers, Consumer<String> executors) {
    chosen = executors;
    try {
      return resourceOffers.get();
    } finally {
      chosen = null;
    }
  }

  /** The only method that Spark calls between choosing a task and announcing it. */
  @Override
  public DAGScheduler dagScheduler() {
    if (Thread.holdsLock(this) && chosen != null) {
      Long latest = nextTaskId().get() - 1;
      for (Iterator<TaskSetManager> stages = rootPool().getSortedTaskSetQueue().iterator(); stages.hasNext(); ) {
        Option<TaskInfo> task = stages.next().taskInfos().get(latest);
        if (task.isDefined()) {
          chosen.accept(task.get().executorId());
        }
      }
    }
    return super.dagScheduler();
  }
}
