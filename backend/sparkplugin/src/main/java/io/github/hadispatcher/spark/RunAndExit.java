package io.github.hadispatcher.spark;

import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.Arrays;
import java.util.jar.JarFile;
import java.util.jar.Manifest;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkUserAppException;
import org.apache.spark.deploy.JavaMainApplication;
import org.apache.spark.deploy.SparkApplication;
import org.apache.spark.util.Utils;

/**
 * A main class for spark-submit that runs an application and then ends the JVM, as Spark 4.1 does on request. The first
 * argument is the application's class, or the path of a jar whose manifest names it.
 */
public final class RunAndExit implements SparkApplication {
  private static final int CLASS_NOT_FOUND = 101; // as in spark-submit

  @Override
  public void start(String[] args, SparkConf conf) {
    int code = 1;
    try {
      code = run(className(args), Arrays.copyOfRange(args, 1, args.length), conf);
    } catch (Throwable thrown) {
      code = report(thrown);
    } finally {
      System.exit(code);
    }
  }

  private static String className(String[] args) throws IOException {
    if (args.length == 0) {
      throw new IllegalArgumentException("The first argument must be the application's main class");
    }
    if (!args[0].contains("/") && !args[0].endsWith(".jar")) {
      return args[0];
    }
    try (JarFile jar = new JarFile(Utils.resolveURI(args[0]).getPath())) {
      Manifest manifest = jar.getManifest();
      String name = manifest == null ? null : manifest.getMainAttributes().getValue("Main-Class");
      if (name == null) {
        throw new IllegalArgumentException(args[0] + " has no Main-Class; name one with --class");
      }
      return name;
    }
  }

  /** Runs the application, and returns the exit code. */
  private static int run(String name, String[] args, SparkConf conf) throws ReflectiveOperationException {
    Class<?> main;
    try {
      main = Class.forName(name, true, Thread.currentThread().getContextClassLoader());
    } catch (ClassNotFoundException | NoClassDefFoundError e) {
      System.err.println("Error: Failed to load class " + name + ": " + e);
      return CLASS_NOT_FOUND;
    }
    applicationOf(main).start(args, conf);
    return 0;
  }

  private static SparkApplication applicationOf(Class<?> main) throws ReflectiveOperationException {
    if (SparkApplication.class.isAssignableFrom(main)) {
      return (SparkApplication) main.getConstructor().newInstance();
    }
    return new JavaMainApplication(main);
  }

  /** Prints a failure, and returns its exit code. */
  private static int report(Throwable thrown) {
    boolean wraps = thrown instanceof InvocationTargetException || thrown instanceof UndeclaredThrowableException;
    if (wraps && thrown.getCause() != null) {
      return report(thrown.getCause());
    }
    if (thrown instanceof SparkUserAppException) {
      return ((SparkUserAppException) thrown).exitCode();
    }
    MainExit.print(thrown);
    return 1;
  }
}
