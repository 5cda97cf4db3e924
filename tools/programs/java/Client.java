import static java.util.concurrent.TimeUnit.MINUTES;

import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.ConfigMapList;
import io.fabric8.kubernetes.api.model.HasMetadata;
import io.fabric8.kubernetes.api.model.ListOptionsBuilder;
import io.fabric8.kubernetes.api.model.NamespaceBuilder;
import io.fabric8.kubernetes.api.model.Pod;
import io.fabric8.kubernetes.api.model.Status;
import io.fabric8.kubernetes.api.model.apps.Deployment;
import io.fabric8.kubernetes.api.model.apps.DeploymentBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.KubernetesClientException;
import io.fabric8.kubernetes.client.Watcher;
import io.fabric8.kubernetes.client.WatcherException;
import io.fabric8.kubernetes.client.dsl.MixedOperation;
import io.fabric8.kubernetes.client.dsl.NonNamespaceOperation;
import io.fabric8.kubernetes.client.dsl.Resource;
import io.fabric8.kubernetes.client.dsl.base.PatchContext;
import io.fabric8.kubernetes.client.dsl.base.PatchType;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderCallbacks;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderElectionConfigBuilder;
import io.fabric8.kubernetes.client.extended.leaderelection.resourcelock.LeaseLock;
import io.fabric8.kubernetes.client.informers.ResourceEventHandler;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;

/** Tests typical uses of Java's fabric8 client against the cluster of $KUBECONFIG. Prints one TAP line for each test. */
class Client {
  private static final String NAMESPACE = "java";
  /** The timeout of every wait. It is long enough to expire only after a real failure. */
  private static final int TIMEOUT_MINUTES = 2;

  private final KubernetesClient client = new KubernetesClientBuilder().build();
  private final NonNamespaceOperation<ConfigMap, ConfigMapList, Resource<ConfigMap>> maps =
      client.configMaps().inNamespace(NAMESPACE);

  interface Test {
    void run() throws Exception;
  }

  public static void main(String[] arguments) {
    new Client().runAll();
  }

  private void runAll() {
    Map<String, Test> tests = new LinkedHashMap<>();
    tests.put("objects are created, edited, listed as they are, as metadata and as tables, and deleted", this::objects);
    tests.put("what the server refuses comes with its Status", this::refusals);
    tests.put("patches and server-side apply", this::patches);
    tests.put("a watch comes over a websocket", this::watches);
    tests.put("a list comes as a stream of events", this::streamedLists);
    tests.put("an informer has what is there, and hears of what changes", this::informers);
    tests.put("a deployment is awaited, scaled and deleted, and its log is read", this::deployments);
    tests.put("a manifest of several kinds is applied, also of kinds without a class", this::manifests);
    tests.put("a leader is elected by a lease, and gives it to the next one", this::elections);

    client.resource(new NamespaceBuilder().withNewMetadata().withName(NAMESPACE).endMetadata().build()).create();
    System.out.println("1.." + tests.size());
    int number = 0;
    for (var test : tests.entrySet()) {
      number++;
      try {
        test.getValue().run();
        System.out.println("ok " + number + " - " + test.getKey());
      } catch (Exception | AssertionError error) {
        System.out.println("not ok " + number + " - " + test.getKey());
        error.printStackTrace();
      }
    }
    client.close();
  }

  private static void equal(Object found, Object wanted) {
    if (!Objects.equals(found, wanted)) throw new AssertionError(found + " is not " + wanted);
  }

  private static ConfigMap configMap(String name, Map<String, String> data) {
    var metadata = new ConfigMapBuilder().withNewMetadata().withName(name).addToLabels("kind", name).endMetadata();
    return metadata.withData(data).build();
  }

  /** Runs a call that the server is expected to reject, and returns the Status of the rejection. */
  private static Status refusal(Test call) throws Exception {
    try {
      call.run();
    } catch (KubernetesClientException error) {
      return error.getStatus();
    }
    throw new AssertionError("the call was not refused");
  }

  private void objects() {
    maps.resource(configMap("typed", Map.of("a", "1"))).create();
    maps.withName("typed").edit(map -> new ConfigMapBuilder(map).addToData("b", "2").build());
    equal(maps.withName("typed").get().getData(), Map.of("a", "1", "b", "2"));
    var selected = maps.withLabel("kind", "typed");
    equal(selected.list().getItems().size(), 1);
    equal(maps.withField("metadata.name", "typed").list().getItems().size(), 1);
    equal(selected.listAsPartialObjectMetadata().getItems().get(0).getMetadata().getName(), "typed");
    equal(selected.listAsTable().getRows().get(0).getCells().subList(0, 2), List.of("typed", 2));
    equal(selected.delete().size(), 1);
    equal(maps.withName("typed").get(), null);
  }

  private void refusals() throws Exception {
    var stale = maps.resource(configMap("stale", Map.of("a", "1"))).create();
    equal(refusal(() -> maps.resource(configMap("stale", Map.of())).create()).getReason(), "AlreadyExists");
    maps.withName("stale").edit(map -> new ConfigMapBuilder(map).addToData("a", "2").build());
    equal(refusal(() -> maps.resource(stale).update()).getReason(), "Conflict");
    var broken = new DeploymentBuilder(deployment("broken")).editSpec().editSelector().addToMatchLabels("a", "b");
    var status = refusal(() -> client.resource(broken.endSelector().endSpec().build()).create());
    equal(status.getDetails().getCauses().get(0).getField(), "spec.template.metadata.labels");
  }

  private void patches() throws Exception {
    var map = maps.resource(configMap("patched", Map.of("a", "1"))).create();
    var resource = maps.withName("patched");
    var merge = """
        {"data": {"b": "2"}}""";
    equal(resource.patch(PatchContext.of(PatchType.JSON_MERGE), merge).getData(), Map.of("a", "1", "b", "2"));
    var operations = """
        [{"op": "remove", "path": "/data/b"}]""";
    equal(resource.patch(PatchContext.of(PatchType.JSON), operations).getData(), Map.of("a", "1"));
    var strategic = """
        {"data": {"$patch": "replace", "c": "3"}}""";
    equal(resource.patch(PatchContext.of(PatchType.STRATEGIC_MERGE), strategic).getData(), Map.of("c", "3"));

    var applied = configMap("patched", Map.of("c", "4"));
    var status = refusal(() -> maps.resource(applied).fieldManager("java").serverSideApply());
    equal(status.getDetails().getCauses().get(0).getField(), ".data.c");
    equal(maps.resource(applied).fieldManager("java").forceConflicts().serverSideApply().getData(), Map.of("c", "4"));
    equal(resource.get().getMetadata().getUid(), map.getMetadata().getUid());
  }

  private void watches() throws Exception {
    BlockingQueue<String> seen = new LinkedBlockingQueue<>();
    Watcher<ConfigMap> watcher =
        new Watcher<>() {
          @Override
          public void eventReceived(Action action, ConfigMap map) {
            seen.add(action + " " + map.getData());
          }

          @Override
          public void onClose(WatcherException cause) {
            seen.add("broken off: " + cause);
          }

          @Override
          public void onClose() {
            seen.add("closed");
          }
        };
    try (var watch = maps.withLabel("kind", "watched").watch(watcher)) {
      maps.resource(configMap("watched", Map.of("a", "1"))).create();
      equal(seen.poll(TIMEOUT_MINUTES, MINUTES), "ADDED {a=1}");
      maps.withName("watched").edit(map -> new ConfigMapBuilder(map).addToData("a", "2").build());
      equal(seen.poll(TIMEOUT_MINUTES, MINUTES), "MODIFIED {a=2}");
      maps.withName("watched").delete();
      equal(seen.poll(TIMEOUT_MINUTES, MINUTES), "DELETED {a=2}");
    }
    equal(seen.poll(TIMEOUT_MINUTES, MINUTES), "closed");
  }

  private void streamedLists() throws Exception {
    for (String name : List.of("one", "two")) maps.resource(configMap("streamed-" + name, Map.of())).create();
    List<String> names = new ArrayList<>();
    var version = maps.streamingList(map -> names.add(map.getMetadata().getName())).get(TIMEOUT_MINUTES, MINUTES);
    equal(names.containsAll(List.of("streamed-one", "streamed-two")), true);
    equal(Long.parseLong(version) > 0, true);
  }

  private void informers() throws Exception {
    maps.resource(configMap("informed", Map.of("a", "1"))).create();
    BlockingQueue<String> heard = new LinkedBlockingQueue<>();
    ResourceEventHandler<ConfigMap> handler =
        new ResourceEventHandler<>() {
          @Override
          public void onAdd(ConfigMap map) {
            heard.add("added " + map.getData());
          }

          @Override
          public void onUpdate(ConfigMap old, ConfigMap map) {
            heard.add("updated " + old.getData() + " " + map.getData());
          }

          @Override
          public void onDelete(ConfigMap map, boolean stateIsUnknown) {
            heard.add("deleted " + map.getData());
          }
        };
    try (var informer = maps.withLabel("kind", "informed").inform(handler)) {
      equal(heard.poll(TIMEOUT_MINUTES, MINUTES), "added {a=1}");
      maps.withName("informed").edit(map -> new ConfigMapBuilder(map).addToData("a", "2").build());
      equal(heard.poll(TIMEOUT_MINUTES, MINUTES), "updated {a=1} {a=2}");
      equal(informer.getStore().getByKey(NAMESPACE + "/informed").getData(), Map.of("a", "2"));
      maps.withName("informed").delete();
      equal(heard.poll(TIMEOUT_MINUTES, MINUTES), "deleted {a=2}");
      equal(informer.getStore().list(), List.of());
    }
  }

  private static Deployment deployment(String name) {
    var labels = Map.of("app", name);
    var container = new DeploymentBuilder().withNewMetadata().withName(name).withNamespace(NAMESPACE).endMetadata()
        .withNewSpec().withReplicas(1).withNewSelector().withMatchLabels(labels).endSelector()
        .withNewTemplate().withNewMetadata().withLabels(labels).endMetadata()
        .withNewSpec().addNewContainer().withName("main").withImage("none");
    return container.withCommand("node", "-e", "console.log('started'); setInterval(() => {}, 1000)")
        .endContainer().endSpec().endTemplate().endSpec().build();
  }

  private void deployments() throws Exception {
    client.resource(deployment("running")).create();
    var running = client.apps().deployments().inNamespace(NAMESPACE).withName("running");
    running.waitUntilReady(TIMEOUT_MINUTES, MINUTES);
    var pods = client.pods().inNamespace(NAMESPACE).withLabel("app", "running");
    Pod pod = pods.list().getItems().get(0);
    try (var log = client.pods().resource(pod).watchLog()) {
      equal(new BufferedReader(new InputStreamReader(log.getOutput())).readLine(), "started");
    }
    running.withTimeout(TIMEOUT_MINUTES, MINUTES).scale(2);
    equal(pods.list().getItems().size(), 2);
    running.rolling().restart();
    running.withTimeout(TIMEOUT_MINUTES, MINUTES).delete();
    for (Pod left : pods.list().getItems()) {
      client.pods().resource(left).waitUntilCondition(Objects::isNull, TIMEOUT_MINUTES, MINUTES);
    }
  }

  private void manifests() {
    var manifest = """
        apiVersion: v1
        kind: Service
        metadata: {name: made}
        spec: {ports: [{port: 80}]}
        ---
        apiVersion: policy/v1
        kind: PodDisruptionBudget
        metadata: {name: made}
        spec: {minAvailable: 1, selector: {matchLabels: {app: made}}}
        """;
    var made = client.load(new ByteArrayInputStream(manifest.getBytes())).inNamespace(NAMESPACE);
    equal(made.serverSideApply().stream().map(HasMetadata::getKind).toList(), List.of("Service", "PodDisruptionBudget"));
    var budgets = client.genericKubernetesResources("policy/v1", "PodDisruptionBudget").inNamespace(NAMESPACE);
    equal(budgets.withName("made").get().<Integer>get("spec", "minAvailable"), 1);
    equal(made.delete().size(), 2);
    equal(budgets.list().getItems(), List.of());
  }

  /** Starts a candidate in the leader election for one Lease. Completes `leads` when the candidate becomes the leader. */
  private CompletableFuture<?> campaign(String identity, CompletableFuture<Void> leads) {
    var callbacks = new LeaderCallbacks(() -> leads.complete(null), () -> {}, leader -> {});
    var settings = new LeaderElectionConfigBuilder().withName(identity).withLock(new LeaseLock(NAMESPACE, "leader", identity))
        .withLeaseDuration(Duration.ofMinutes(10)).withRenewDeadline(Duration.ofMinutes(5)).withRetryPeriod(Duration.ofSeconds(1))
        .withReleaseOnCancel(true).withLeaderCallbacks(callbacks);
    return client.leaderElector().withConfig(settings.build()).build().start();
  }

  private void elections() throws Exception {
    var oneLeads = new CompletableFuture<Void>();
    var twoLeads = new CompletableFuture<Void>();
    var one = campaign("one", oneLeads);
    oneLeads.get(TIMEOUT_MINUTES, MINUTES);
    var two = campaign("two", twoLeads);
    one.cancel(true);
    twoLeads.get(TIMEOUT_MINUTES, MINUTES);
    equal(client.leases().inNamespace(NAMESPACE).withName("leader").get().getSpec().getHolderIdentity(), "two");
    two.cancel(true);
  }
}
