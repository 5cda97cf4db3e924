/** Defines the `flotilla controllers` daemon: its flags and how it starts the controller manager. */
import { resolve } from 'node:path';
import { createServiceAccountClient } from '@flotilla/api-client';
import { OperatingError, type OptionValues, durationMs } from '@flotilla/base';
import { type ControllersOptions, startControllers } from './start-controllers.ts';
import { parseClusterCidrs, controllersOptions } from './options.ts';
import { localCloud } from './cloud/local.ts';
import { nodePortsCloud } from './cloud/node-ports.ts';
import {
  clientFlags,
  createReplication,
  defaultIdentity,
  grpcEngineFlag,
  leaseDurationFlag,
  monitoringFlags,
  parseLeaseSeconds,
  parseMonitoringFlags,
  readFlag,
  replicaFlags,
  startWithClient,
} from '@flotilla/api-client/daemon';
import { type Daemon, daemonMain, parseLogLevel, tuneForServer } from '@flotilla/base/daemon';

const table = {
  ...controllersOptions,
  ...leaseDurationFlag,
  ...replicaFlags,
  ...clientFlags,
  ...grpcEngineFlag,
  ...monitoringFlags,
} as const;

/** The additions of the program that runs the controller manager. */
export interface ControllersHost {
  /** Moves the directory of a deleted local volume to the trash. Without it, `--local-volume-directory` is refused. */
  readonly trashVolume?: (path: string, record: string) => Promise<void>;
}

export const createControllersDaemon = (host: ControllersHost = {}): Daemon<typeof table> => ({
  flags: table,
  async start(flags, { logger }) {
    const { metrics, serve } = parseMonitoringFlags(flags, 'controllers');
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      transport: flags['api-transport'],
      grpcEngine: flags['grpc-engine'],
      fieldManager: 'kube-controller-manager',
      campaigns: true,
      spreadsWrites: true,
      metrics,
    } as const;
    const rootCa = readFlag(flags, 'root-ca-file');
    const serviceAccountKey = readFlag(flags, 'service-account-private-key-file');
    const certificateAuthority = await readAuthority(flags, 'cluster-signing');
    const kubeletServingAuthority = await readAuthority(flags, 'cluster-signing-kubelet-serving');
    const certificateLifeMs = durationMs(flags['cluster-signing-duration']);
    const log = logger(parseLogLevel(flags['log-level']));
    return startWithClient(clientOptions, async (client, connection) => {
      const manager = await startControllers({
        client,
        ...(flags['use-service-account-credentials'] && {
          clientAs: (account, issuer) => createServiceAccountClient({ ...connection, account, issuer }),
        }),
        identity: flags.identity ?? defaultIdentity(),
        controllers: flags.controllers,
        leaderElection: {
          isEnabled: flags['leader-elect'],
          ttlSeconds: parseLeaseSeconds(flags),
          replication: createReplication(flags),
        },
        nodeMonitorGraceSeconds: flags['node-monitor-grace-seconds'],
        podEvictionSeconds: flags['pod-eviction-seconds'],
        terminatedPodThreshold: flags['terminated-pod-gc-threshold'],
        cloud: cloudOf(flags),
        clusterCidrs: parseClusterCidrs(
          flags['allocate-node-cidrs'] ? flags['cluster-cidr'] : [],
          {
            ipv4: flags['node-cidr-mask-size-ipv4'],
            ipv6: flags['node-cidr-mask-size-ipv6'],
          },
          flags['service-cluster-ip-range'],
        ),
        localVolumes: flags['node-volumes'] ? 'nodes' : localVolumesIn(flags['local-volume-directory'], host),
        rootCa,
        serviceAccountKey,
        certificateAuthority,
        kubeletServingAuthority,
        ...(certificateLifeMs !== undefined && { certificateLifeMs }),
        // The scheduler's code is loaded only once there is a pod to move.
        forecastPlacement: async (objects) => (await import('@flotilla/scheduler')).forecastPlacement(objects),
        metrics,
        logger: log,
      });
      const election = { name: 'kube-controller-manager', isLeader: () => manager.isLeader };
      return serve(manager, { client, logger: log, election, readiness: () => manager.readiness() });
    });
  },
  tuneProcess: tuneForServer,
});

function cloudOf(flags: OptionValues<typeof table>): ControllersOptions['cloud'] {
  if (flags['node-load-balancers']) return nodePortsCloud(flags['reserved-node-ports'], flags['virtual-address']);
  const range = flags['load-balancer-range'];
  return range === undefined ? undefined : localCloud(range, flags['reserved-node-ports']);
}

function localVolumesIn(
  directory: string | undefined,
  { trashVolume }: ControllersHost,
): ControllersOptions['localVolumes'] {
  if (directory === undefined) return undefined;
  if (!trashVolume) throw new OperatingError('INVALID_OPTIONS', '--local-volume-directory needs the flotilla command');
  return { directory: resolve(directory), remove: trashVolume };
}

type Signer = 'cluster-signing' | 'cluster-signing-kubelet-serving';

/**
 * Reads the CA certificate and key of a signer from the files named by its flags. Returns undefined if neither flag is
 * set.
 * @throws OperatingError `INVALID_OPTIONS` if only one of the two flags is set
 */
async function readAuthority(
  flags: Readonly<Partial<Record<`${Signer}-${'cert' | 'key'}-file`, string | undefined>>>,
  signer: Signer,
): Promise<ControllersOptions['certificateAuthority']> {
  const certificate = readFlag(flags, `${signer}-cert-file`);
  const key = readFlag(flags, `${signer}-key-file`);
  if (certificate !== undefined && key !== undefined) return { certificate, key };
  if (certificate === undefined && key === undefined) return undefined;
  throw new OperatingError('INVALID_OPTIONS', `--${signer}-cert-file and --${signer}-key-file must be set together`);
}

/** The program on its own, without a host. */
export const main = daemonMain('controllers', createControllersDaemon());
