/**
 * Builds the response for the kubelet's `/flotilla/report` endpoint: measures the node's disks and its share of CPU
 * time, and probes its pod network. With the parameter `connect`, it only tries the given TCP ports.
 */
import { join } from 'node:path';
import { probeAddressIn } from '@flotilla/api';
import { startProcessorMeter } from '@flotilla/api-client/renewal';
import { errorMessageOf, timeoutSignal, unlessAborted } from '@flotilla/base';
import { amountIn } from '@flotilla/kubelet';
import { findMissingTables, probeNamespace, probeNamespaceScript, probePodNetwork } from '@flotilla/network';
import { joinClusterNamespaces } from '@flotilla/runtime';
import {
  type NetworkReport,
  type NodeReport,
  type PortReport,
  type ReportRequest,
  type WatchedDirectory,
  createDiskWriter,
  measureDisks,
  reportPorts,
  parseReportRequest,
} from '@flotilla/status/node';
import { stateDirectoryAt } from '../state/state-directory.ts';
import type { NodeReporterOptions } from '@flotilla/kubelet/daemon';

export interface NodeReporter {
  readonly report: (query: URLSearchParams) => Promise<NodeReport | PortReport>;
  readonly close: () => void;
}

export function startNodeReporter(options: NodeReporterOptions): NodeReporter {
  const processor = startProcessorMeter(options.clock);
  const prepareNamespace = createNamespacePreparer(options);
  const writeToDisks = createDiskWriter(options.clock);
  let hadUpstream = false;
  return {
    async report(query) {
      if (query.has('connect'))
        return reportPorts(query, (await import('@flotilla/proxy')).readBoundPorts('TCP'), options.clock);
      const request = parseReportRequest(query);
      const signal = timeoutSignal(request.timeoutMs);
      const probing = prepareNamespace().then((namespace) =>
        probe(namespace, { ...options, request, hadUpstream, signal }),
      );
      const directories = listDirectories(options);
      const [disks, writes, network] = await Promise.all([
        directories.then((all) => measureDisks(all, signal)),
        directories.then((all) => writeToDisks(all, signal)),
        unlessAborted(probing, signal).catch((error: unknown): NetworkReport => {
          const late = `the probe did not end within ${Math.round(request.timeoutMs / 1000)} s`;
          return { type: 'failed', reason: signal.aborted ? late : errorMessageOf(error) };
        }),
      ]);
      hadUpstream ||= network.type === 'probed' && network.hadUpstream === true;
      return { disks, writes, processor: processor.read(), network, nowMs: options.clock.wallMs() };
    },
    close: processor.close,
  };
}

async function listDirectories(options: NodeReporterOptions): Promise<readonly WatchedDirectory[]> {
  const { choice, runtime, eviction, flags } = options;
  const { 'cluster-state-dir': stateDirectory, 'node-log-dir': logDirectory } = flags;
  const watched = (path: string, filesystem: 'nodefs' | 'imagefs'): WatchedDirectory => ({
    path,
    evictsBelow(resource, capacity) {
      const signal = `${filesystem}.${resource === 'bytes' ? 'available' : 'inodesFree'}`;
      const thresholds = eviction?.thresholds.filter((threshold) => threshold.signal === signal) ?? [];
      return Math.max(0, ...thresholds.map(({ below }) => amountIn(below, capacity)));
    },
  });
  const state = stateDirectory === undefined ? undefined : stateDirectoryAt(stateDirectory);
  // Ignore a runtime that fails or times out. The node is NotReady in that case, and the report on the other disks may
  // show why.
  const [images] = await Promise.allSettled([
    unlessAborted(Promise.resolve(runtime.images?.imageFsInfo()), timeoutSignal(runtimeTimeoutMs)),
  ]);
  const imageDisks = (images.status === 'fulfilled' && images.value?.image_filesystems) || [];
  return [
    ...(state
      ? [{ path: state.root }, { path: join(state.root, 'store') }, { path: state.volumes, mayHoldMounts: true }]
      : []),
    watched(choice.rootDirectory, 'nodefs'),
    ...imageDisks.map(({ fs_id: { mountpoint } }) => watched(mountpoint, 'imagefs')),
    ...(logDirectory === undefined ? [] : [{ path: logDirectory }]),
  ];
}

const runtimeTimeoutMs = 2_000;

/**
 * Returns a function that resolves to the path of the network namespace from which the pod network is probed, or to
 * undefined if Flotilla does not manage the node's pod network. In a cluster set up with `init` or `join`, this
 * namespace always exists. For a node of a local cluster it is created on demand.
 */
function createNamespacePreparer({ choice, network }: NodeReporterOptions): () => Promise<string | undefined> {
  const { namespacesPid, nodeName, nodeAddress, podCidr = '' } = choice;
  if (namespacesPid === undefined)
    return () => Promise.resolve(network.routes?.isManaged === true ? `/run/netns/${probeNamespace}` : undefined);
  const name = `probe-${nodeName}`;
  const create = async (): Promise<string> => {
    const args = [name, probeAddressIn([podCidr]) ?? '', nodeAddress, probeNamespace];
    await joinClusterNamespaces(namespacesPid, nodeName).run(probeNamespaceScript(), args);
    return `/proc/${namespacesPid}/root/run/netns/${name}`;
  };
  let creating: Promise<string> | undefined;
  return () => (creating ??= create().finally(() => (creating = undefined)));
}

async function probe(
  namespace: string | undefined,
  options: NodeReporterOptions & {
    readonly request: ReportRequest;
    readonly hadUpstream: boolean;
    readonly signal: AbortSignal;
  },
): Promise<NetworkReport> {
  const { choice, network, flags, request, clock, signal } = options;
  const {
    'cluster-dns': [clusterDns],
    'cluster-domain': clusterDomain,
  } = flags;
  if (namespace === undefined) return { type: choice.name === 'process' ? 'none' : 'foreign' };
  const dns =
    clusterDns === undefined ? undefined : { server: clusterDns, name: `kubernetes.default.svc.${clusterDomain}` };
  const isMachine = network.routes?.isManaged === true;
  const upstream = { servers: options.nodeResolver().servers, hasAnswered: isMachine && options.hadUpstream };
  const failures = await probePodNetwork({ ...request, namespace, dns, upstream, hasTunnel: isMachine, clock, signal });
  // Check for missing nftables tables only on a machine set up with `init` or `join`. In a local cluster's namespaces,
  // no other program can change the rules.
  const missingTables = isMachine ? await findMissingTables(request) : [];
  const hadUpstream = dns && (upstream.hasAnswered || !failures.some(({ target }) => target === 'node-dns'));
  return { type: 'probed', failures, missingTables, hadUpstream };
}
