import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.spark.SparkContext;
import org.apache.spark.SparkUserAppException;

/** Takes the steps in its arguments, and leaves a thread pool behind. */
public class PoolJob {
  public static void main(String[] steps) throws Exception {
    Thread main = Thread.currentThread();
    ExecutorService pool = Executors.newFixedThreadPool(1);
    pool.submit(() -> {}).get();
    for (String step : steps) {
      switch (step) {
        case "start" -> SparkContext.getOrCreate();
        case "start-in-pool" -> pool.submit(() -> SparkContext.getOrCreate()).get();
        case "stop" -> SparkContext.getOrCreate().stop();
        case "default-handler" -> Thread.setDefaultUncaughtExceptionHandler((thread, cause) -> System.exit(0));
        case "own-handler" -> main.setUncaughtExceptionHandler((thread, cause) -> {});
        case "report" -> main.getUncaughtExceptionHandler().uncaughtException(main, new Exception("only reported"));
        case "throw" -> throw new IllegalStateException("a table is missing");
        case "throw-7" -> throw new SparkUserAppException(7);
        case "outlive" -> pool.submit(() -> outlive(main));
        default -> throw new IllegalArgumentException(step);
      }
    }
  }

  private static Void outlive(Thread main) throws InterruptedException {
    main.join();
    SparkContext.getOrCreate().stop();
    System.exit(9);
    return null;
  }
}
