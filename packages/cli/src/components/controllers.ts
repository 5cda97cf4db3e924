import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { OperatingError, durationMs, messageOf, parseOptions } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';
import {
  type ControllersOptions,
  clusterCidrsOf,
  controllersOptions,
  localCloud,
  serveControllersHealth,
  startControllers,
} from '@flotilla/controllers';
import { logLevelOf } from './common-options.ts';
import type { Component } from './component.ts';
import { defaultIdentity, startWithClient } from './with-client.ts';
import { withHealth } from './with-health.ts';

export const controllersComponent: Component = {
  options: controllersOptions,
  async start({ argv, env, logger }) {
    const flags = parseOptions(controllersOptions, { argv, env });
    const clientFlags = {
      kubeconfig: flags.kubeconfig,
      transport: flags.transport,
      grpcEngine: 'grpc-js',
      fieldManager: 'kube-controller-manager',
    } as const;
    const rootCa = await readFlag(flags, 'root-ca-file');
    const serviceAccountKey = await readFlag(flags, 'service-account-private-key-file');
    const certificateAuthority = await readAuthority(flags);
    const certificateLifeMs = durationMs(flags['cluster-signing-duration']);
    const loadBalancerRange = flags['load-balancer-range'];
    const log = logger(logLevelOf(flags['log-level']));
    return startWithClient(clientFlags, async (client) => {
      const controllers = await startControllers({
        client,
        identity: flags.identity ?? defaultIdentity(),
        controllers: flags.controllers,
        leaderElection: { ttlSeconds: flags['leader-elect-ttl-seconds'] },
        nodeMonitorGraceSeconds: flags['node-monitor-grace-seconds'],
        podEvictionSeconds: flags['pod-eviction-seconds'],
        terminatedPodThreshold: flags['terminated-pod-gc-threshold'],
        cloud: loadBalancerRange === undefined ? undefined : localCloud(loadBalancerRange),
        clusterCidrs: clusterCidrsOf(flags['cluster-cidr'], {
          ipv4: flags['node-cidr-mask-size-ipv4'],
          ipv6: flags['node-cidr-mask-size-ipv6'],
        }),
        localVolumes: localVolumesIn(flags['local-volume-directory']),
        rootCa,
        serviceAccountKey,
        certificateAuthority,
        ...(certificateLifeMs !== undefined && { certificateLifeMs }),
        logger: log,
      });
      const address = flags['health-address'];
      if (address === undefined) return controllers;
      return withHealth(controllers, () => serveControllersHealth({ address, controllers }), log);
    });
  },
};

function localVolumesIn(directory: string | undefined): ControllersOptions['localVolumes'] {
  if (directory === undefined) return undefined;
  return { directory: resolve(directory), remove: removeTree };
}

/** The content of the file that a flag names. @throws OperatingError `INVALID_OPTIONS` when it can't be read. */
async function readFlag<T extends string>(
  flags: Readonly<Partial<Record<T, string | undefined>>>,
  name: T,
): Promise<string | undefined> {
  const file = flags[name];
  if (file === undefined) return undefined;
  try {
    return await readFile(file, 'utf8');
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `--${name}: ${messageOf(error)}`, { cause: error });
  }
}

type SigningFlag = 'cluster-signing-cert-file' | 'cluster-signing-key-file';

/** @throws OperatingError `INVALID_OPTIONS` for a certificate without its key, and the other way round. */
async function readAuthority(
  flags: Readonly<Partial<Record<SigningFlag, string | undefined>>>,
): Promise<ControllersOptions['certificateAuthority']> {
  const certificate = await readFlag(flags, 'cluster-signing-cert-file');
  const key = await readFlag(flags, 'cluster-signing-key-file');
  if (certificate !== undefined && key !== undefined) return { certificate, key };
  if (certificate === undefined && key === undefined) return undefined;
  throw new OperatingError('INVALID_OPTIONS', '--cluster-signing-cert-file and --cluster-signing-key-file go together');
}
