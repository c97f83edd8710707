package io.github.hadispatcher.spark;

import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.UUID;
import org.apache.spark.SecurityManager;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.resource.ResourceProfile;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import scala.Tuple2;

/** The registration of an application. */
final class Specification {
  /** As on YARN and Kubernetes. */
  static final int DEFAULT_EXECUTORS = 2;

  /** How long an agent is excluded after two failed executors. */
  private static final String EXCLUDE = "spark.excludeOnFailure.timeout";

  /** Spark's default of one hour could block a job whose executors were killed. */
  private static final String EXCLUDE_TIMEOUT = "10s";

  /** False selects fine-grained mode. */
  static final String COARSE = "spark.mesos.coarse";

  /** Set in cluster mode. */
  static final String FRAMEWORK = "spark.mesos.driver.frameworkId";

  /** Whether executors obey when they are told to finish their tasks and exit. */
  static final String DECOMMISSION = "spark.decommission.enabled";

  /** Whether they first move their data to other executors. */
  static final String MIGRATE = "spark.storage.decommission.enabled";

  private static final long DEFAULT_FAILOVER_MILLIS = 120_000;
  private static final String FAILOVER = "spark.mesos.driver.failoverTimeout";

  /** Prefixes of the properties that the nodes read, besides those that executors need to start. */
  private static final String[] READ = {
    "spark.app.name", "spark.blacklist.", "spark.cores.max", "spark.driver.host",
    "spark.dynamicAllocation.", "spark.excludeOnFailure.", "spark.executor", "spark.io.encryption.",
    "spark.local.dir", "spark.locality.wait", "spark.mesos.", "spark.shuffle.service.",
    "spark.storage.blockManager", "spark.task.cpus", DECOMMISSION, MIGRATE
  };

  private static final String[] RPC_PASSWORDS = {
    "keyPassword", "privateKeyPassword", "keyStorePassword", "trustStorePassword"
  };

  private Specification() {}

  /** Describes the application of a context, with a unique id. */
  static ObjectNode of(SparkContext context) {
    SparkConf conf = context.conf();
    ObjectNode out = Nodes.JSON.createObjectNode();
    out.put("id", id(context.appName()));
    out.put("name", context.appName());
    out.put(
        "driverUrl",
        "spark://" + CoarseGrainedSchedulerBackend.ENDPOINT_NAME() + "@"
            + conf.get("spark.driver.host") + ":" + conf.get("spark.driver.port"));
    out.put("sparkVersion", context.version());
    if (context.getSparkHome().isDefined() && !inImage(conf)) {
      out.put("sparkHome", context.getSparkHome().get());
    }
    if (context.uiWebUrl().isDefined()) {
      out.put("webUiUrl", context.uiWebUrl().get());
    }
    if (!conf.contains(FAILOVER)) {
      out.put("failoverTimeoutMs", DEFAULT_FAILOVER_MILLIS);
    }
    properties(context, conf, out.putObject("properties"));
    return out;
  }

  /** Returns a unique id that begins with the name, or with "spark" if that is empty. */
  static String id(String name) {
    String readable = name.replaceAll("[^A-Za-z0-9._-]+", "-").replaceAll("^[._-]+", "");
    readable = readable.replace("-retry-", "-"); // reserved by the nodes
    readable = readable.substring(0, Math.min(readable.length(), 60));
    return (readable.isEmpty() ? "spark" : readable) + "-" + UUID.randomUUID();
  }

  private static void properties(SparkContext context, SparkConf conf, ObjectNode out) {
    for (Tuple2<String, String> property : conf.getAll()) {
      if (isRead(property._1())) {
        out.put(property._1(), property._2());
      }
    }
    secrets(context.env().securityManager(), conf, out);
    out.put("spark.executorEnv.SPARK_USER", context.sparkUser());
    if (!conf.contains(Profiles.OVERHEAD)) {
      ResourceProfile profile = context.resourceProfileManager().defaultResourceProfile();
      out.put(Profiles.OVERHEAD, Long.toString(Profiles.besideHeap(profile, profile, conf)));
    }
    javaOptions(conf, out);
    files(conf, out);
    if (!conf.contains(EXCLUDE) && !conf.contains("spark.blacklist.timeout")) {
      out.put(EXCLUDE, EXCLUDE_TIMEOUT);
    }
    if (!conf.contains("spark.cores.max") && !conf.contains("spark.executor.instances")) {
      out.put("spark.executor.instances", Integer.toString(DEFAULT_EXECUTORS));
    }
  }

  /** Returns all properties of Spark, as an executor needs them that does not get any from the driver. */
  static ObjectNode all(SparkContext context) {
    ObjectNode out = Nodes.JSON.createObjectNode();
    for (Tuple2<String, String> property : context.conf().getAll()) {
      if (property._1().startsWith("spark.") && !property._1().startsWith(Access.PREFIX)) {
        out.put(property._1(), property._2());
      }
    }
    secrets(context.env().securityManager(), context.conf(), out);
    return out;
  }

  private static void javaOptions(SparkConf conf, ObjectNode out) {
    String options = conf.get("spark.executor.extraJavaOptions", "");
    if (!options.contains("java.io.tmpdir")
        && !conf.get("spark.executor.defaultJavaOptions", "").contains("java.io.tmpdir")
        && !inImage(conf)) {
      options += " -Djava.io.tmpdir=."; // in the sandbox, which Mesos cleans up
    }
    // Only for executors, because it would change how the driver scales down. A value that the
    // driver has set is stronger.
    options += " -D" + DECOMMISSION + "=true";
    out.put("spark.executor.extraJavaOptions", options);
  }

  /**
   * Keeps the executors' files in their sandboxes, as in Spark's own Mesos backend, whatever
   * spark.local.dir is. With the external shuffle service, the nodes choose other directories. In
   * an image, the command of the executor finds the sandbox.
   */
  private static void files(SparkConf conf, ObjectNode out) {
    String variable = "spark.executorEnv.SPARK_LOCAL_DIRS";
    if (!conf.contains(variable)
        && !conf.getBoolean("spark.shuffle.service.enabled", false)
        && !inImage(conf)) {
      out.put(variable, ".");
    }
  }

  /** In an image, Spark has its own directory, and the working directory is not the sandbox. */
  private static boolean inImage(SparkConf conf) {
    return !conf.get("spark.mesos.executor.docker.image", "").isEmpty();
  }

  private static boolean isRead(String key) {
    if (key.startsWith(Access.PREFIX) || key.startsWith("spark.authenticate.secret")) {
      return false;
    }
    for (String prefix : READ) {
      if (key.startsWith(prefix)) {
        return true;
      }
    }
    return SparkConf.isExecutorStartupConf(key);
  }

  /**
   * Replaces references such as ${env:NAME} in the passwords for TLS. Executors get the driver's
   * properties, and would resolve them in their own environment.
   */
  static void resolvePasswords(SparkConf conf) {
    for (String name : RPC_PASSWORDS) {
      for (String key : new String[] {"spark.ssl." + name, "spark.ssl.rpc." + name}) {
        if (conf.contains(key)) {
          conf.set(key, conf.getWithSubstitution(key).get());
        }
      }
    }
  }

  /** Adds the secrets that executors need to connect to their driver. */
  private static void secrets(SecurityManager security, SparkConf conf, ObjectNode out) {
    if (security.isAuthenticationEnabled()) {
      out.put("spark.authenticate.secret", security.getSecretKey());
    }
    if (conf.getBoolean("spark.ssl.rpc.enabled", false)) {
      for (String name : RPC_PASSWORDS) {
        String configured = conf.get("spark.ssl.rpc." + name, conf.get("spark.ssl." + name, null));
        String password = ShuffleServices.tls(conf, security).get("spark.ssl.rpc." + name, configured);
        if (password != null) {
          out.put("spark.ssl.rpc." + name, password);
        }
      }
    }
  }
}
