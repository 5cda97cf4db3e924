/** Records metrics for the number, errors and duration of the kubelet's calls to its container runtime. */
import type { Clock } from '@flotilla/base';
import { type Metrics, exponentialBuckets } from '@flotilla/base/metrics';
import type { ImageService, NodeRuntime, RuntimeService } from '@flotilla/cri';

/** Maps each method of a runtime service to the value that Kubernetes uses for the metric label `operation_type`. */
type Operations<Service> = Partial<Record<keyof Service, string>>;

const containerOperations: Operations<RuntimeService> = {
  version: 'version',
  status: 'status',
  runPodSandbox: 'run_podsandbox',
  updatePodSandboxResources: 'update_podsandbox_resources',
  stopPodSandbox: 'stop_podsandbox',
  removePodSandbox: 'remove_podsandbox',
  podSandboxStatus: 'podsandbox_status',
  listPodSandbox: 'list_podsandbox',
  createContainer: 'create_container',
  startContainer: 'start_container',
  stopContainer: 'stop_container',
  removeContainer: 'remove_container',
  listContainers: 'list_containers',
  containerStatus: 'container_status',
  updateContainerResources: 'update_container',
  execSync: 'exec_sync',
};

const imageOperations: Operations<ImageService> = {
  listImages: 'list_images',
  imageStatus: 'image_status',
  pullImage: 'pull_image',
  removeImage: 'remove_image',
};

export function withOperationMetrics(runtime: NodeRuntime, metrics: Metrics, clock: Clock): NodeRuntime {
  const labels = ['operation_type'] as const;
  const total = metrics.counter({ name: 'kubelet_runtime_operations_total', help: 'Runtime operations', labels });
  const errors = metrics.counter({
    name: 'kubelet_runtime_operations_errors_total',
    help: 'Failed runtime operations',
    labels,
  });
  const durations = metrics.histogram({
    name: 'kubelet_runtime_operations_duration_seconds',
    help: 'Duration of runtime operations in seconds',
    labels,
    buckets: exponentialBuckets({ start: 0.005, factor: 2.5, count: 14 }),
  });
  const record = async (operation: string, call: () => unknown): Promise<unknown> => {
    const startedMs = clock.monotonicMs();
    try {
      return await call();
    } catch (error) {
      errors.with(operation).add();
      throw error;
    } finally {
      total.with(operation).add();
      durations.with(operation).observe((clock.monotonicMs() - startedMs) / 1000);
    }
  };
  const recorded = <Service extends object>(service: Service, operations: Operations<Service>): Service =>
    new Proxy(service, {
      get(target, name) {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== 'function') return member;
        const operation = operations[name as keyof Service];
        return (...args: readonly unknown[]): unknown => {
          const call = (): unknown => Reflect.apply(member, target, args);
          return operation === undefined ? call() : record(operation, call);
        };
      },
    });
  const { containers, images } = runtime;
  return {
    ...runtime,
    containers: recorded(containers, containerOperations),
    images: images && recorded(images, imageOperations),
  };
}
