package io.github.hadispatcher.spark;

import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.ExternalClusterManager;
import org.apache.spark.scheduler.SchedulerBackend;
import org.apache.spark.scheduler.TaskScheduler;
import org.apache.spark.scheduler.TaskSchedulerImpl;

/** Handles master URLs of the form {@code spark+mesos://host:port,…}. Loaded by Spark as a service. */
public final class MesosClusterManager implements ExternalClusterManager {
  static final String SCHEME = "spark+mesos://";

  @Override
  public boolean canCreate(String master) {
    return master.startsWith(SCHEME);
  }

  @Override
  public TaskScheduler createTaskScheduler(SparkContext context, String master) {
    MainExit.install();
    OwnJar.keepFromExecutors(context);
    Specification.resolvePasswords(context.conf());
    return coarse(context) ? new TaskSchedulerImpl(context) : new FineScheduler(context);
  }

  @Override
  public SchedulerBackend createSchedulerBackend(
      SparkContext context, String master, TaskScheduler scheduler) {
    Nodes nodes = Nodes.of(master.substring(SCHEME.length()), context.conf());
    return coarse(context)
        ? new MesosBackend(context, (TaskSchedulerImpl) scheduler, nodes)
        : new TaskBackend(context, (FineScheduler) scheduler, nodes);
  }

  private static boolean coarse(SparkContext context) {
    return context.conf().getBoolean(Specification.COARSE, true);
  }

  @Override
  public void initialize(TaskScheduler scheduler, SchedulerBackend backend) {
    ((TaskSchedulerImpl) scheduler).initialize(backend);
  }
}
