/**
 * A test fixture that runs a kubelet against the in-memory API server, with real processes and sockets. There is no
 * scheduler: pods are created with `nodeName` set.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pods, type Container, type Pod, type PodSpec } from '@flotilla/api';
import { createMemoryServer, isNotFound, type ApiClient, type MemoryServer } from '@flotilla/api-client';
import { endAfter, endAll, silentLogger, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import type { ImageService, NodeRuntime } from '@flotilla/cri';
import { type Kubelet, type KubeletOptions, startKubelet } from '@flotilla/kubelet';
import { openProcessRuntime } from '@flotilla/runtime';
import type { Test } from 'tap';
import { testCertificates, type KeyPair } from '@flotilla/oci/test/support/certificates';
import { podCidrOfTest } from '@flotilla/runtime/test/support/runtime-bench';

export interface KubeletBench {
  readonly directory: string;
  readonly api: MemoryServer;
  readonly client: ApiClient;
  kubelet: Kubelet;
  /** Starts another kubelet on the same directory. */
  start(more?: Partial<KubeletOptions>): Promise<Kubelet>;
  createPod(
    name: string,
    spec: Partial<PodSpec> & { readonly containers: readonly Container[] },
    metadata?: Partial<Pod['metadata']>,
  ): Promise<Pod>;
  pod(name: string): Promise<Pod | undefined>;
  /** Waits until the pod satisfies `reached`, and returns the pod. */
  podUntil(name: string, reached: (pod: Pod) => boolean | undefined): Promise<Pod>;
  /** Waits until the pod's first container fails with a configuration error, and returns the error message. */
  configErrorOf(name: string): Promise<string>;
  /** Waits until the pod has been deleted from the API server. */
  podGone(name: string): Promise<void>;
  deletePod(name: string, graceSeconds?: number): Promise<void>;
  /** Sends a GET request to the kubelet's server, and returns the status code and the body. */
  get(path: string, credential?: Credential): Promise<{ readonly status: number; readonly text: string }>;
}

/**
 * The client certificate or bearer token for a request to the kubelet. Default: the API server's client certificate.
 */
export type Credential = KeyPair | { readonly token?: string };

export const sh = (program: string): string[] => ['/bin/sh', '-c', program];

/** The kubelet's options, plus the dependencies that a test may replace. */
type BenchOptions = Partial<KubeletOptions> & {
  /** An image service to use instead of the runtime's own. */
  readonly images?: ImageService;
  /** Opens the kubelet's runtime. Default: the process runtime. */
  readonly openRuntime?: (options: RuntimelessOptions) => Promise<NodeRuntime>;
};

type RuntimelessOptions = Omit<KubeletOptions, 'runtime'>;

export async function openKubelet(t: Pick<Test, 'teardown'>, more: BenchOptions = {}): Promise<KubeletBench> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-kubelet-'));
  const api = createMemoryServer();
  const client = api.client();
  const certificates = await testCertificates();
  const start = (options: Partial<KubeletOptions> = {}): Promise<Kubelet> =>
    startWithRuntime({
      nodeName: 'node-1',
      clusterId: 'test',
      dataDirectory: directory,
      client,
      nodeAddress: '127.0.0.1',
      podCidr: podCidrOfTest(),
      server: {
        host: '127.0.0.1',
        port: 0,
        tls: { ...certificates.server, clientCa: certificates.ca },
        authorizationMode: 'AlwaysAllow',
      },
      stopPodsOnClose: true,
      logger: silentLogger,
      ...more,
      ...options,
    });
  const resource = client.resource(pods);
  const read = async (name: string): Promise<Pod | undefined> => {
    try {
      return await resource.get({ namespace: 'default', name });
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  };
  const bench: KubeletBench = {
    directory,
    api,
    client,
    kubelet: await start(),
    async start(options) {
      bench.kubelet = await start(options);
      return bench.kubelet;
    },
    createPod: (name, spec, metadata) =>
      resource.create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: 'default', labels: { app: name }, ...metadata },
        spec: { nodeName: 'node-1', terminationGracePeriodSeconds: 60, ...spec } as PodSpec,
      }),
    pod: read,
    podUntil: (name, reached) =>
      until(async () => {
        const pod = await read(name);
        return pod && reached(pod) === true && pod;
      }),
    configErrorOf: (name) =>
      until(async () => {
        const waiting = (await read(name))?.status?.containerStatuses?.[0]?.state?.waiting;
        return waiting?.reason === 'CreateContainerConfigError' && waiting.message;
      }),
    podGone: (name) => until(async () => (await read(name)) === undefined),
    async deletePod(name, graceSeconds) {
      await resource.delete({ namespace: 'default', name }, { gracePeriodSeconds: graceSeconds });
    },
    get(path, credential = certificates.client) {
      const options = {
        host: '127.0.0.1',
        port: bench.kubelet.port,
        path,
        ca: certificates.ca,
        agent: false,
        ...('cert' in credential ? credential : {}),
        ...('token' in credential && { headers: { Authorization: `Bearer ${credential.token}` } }),
      };
      return new Promise((resolve, reject) => {
        const call = request(options, (response) => {
          let text = '';
          response.on('data', (chunk: Buffer) => (text += chunk.toString()));
          response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
          response.on('error', reject);
        });
        call.on('error', reject).end();
      });
    },
  };
  t.teardown(async () => {
    await bench.kubelet.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return bench;
}

/** Opens a runtime and starts a kubelet on it. Closing the kubelet also closes the runtime. */
async function startWithRuntime({
  images,
  openRuntime = openProcesses,
  ...options
}: BenchOptions & RuntimelessOptions): Promise<Kubelet> {
  const runtime = await openRuntime(options);
  const kubelet = await startKubelet({ ...options, runtime: images ? { ...runtime, images } : runtime }).catch(
    (error: unknown) => endAfter(error, [() => runtime.close()]),
  );
  return { ...kubelet, close: () => endAll([() => kubelet.close(), () => runtime.close()]) };
}

function openProcesses(options: RuntimelessOptions): Promise<NodeRuntime> {
  const { clusterId, nodeName, dataDirectory, podCidr, nodeAddress, logger } = options;
  const runtime = openProcessRuntime({
    directory: join(dataDirectory, 'runtime'),
    owner: { clusterId, nodeName },
    podCidr,
    hostAddress: nodeAddress,
    clock: systemClock,
    logger,
  });
  return Promise.resolve(runtime);
}

export function main(command: readonly string[], more: Partial<Container> = {}): Container {
  return { name: 'main', image: 'none', command, ...more } as Container;
}

export function isReady({ status }: Pod): boolean {
  return status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;
}

/** Returns the current log of the pod's container `main`, or an empty string if there is no log yet. */
export async function readContainerLog(bench: KubeletBench, pod: string, query = ''): Promise<string> {
  const { status, text } = await bench.get(`/containerLogs/default/${pod}/main${query}`);
  return status === 200 ? text : '';
}
