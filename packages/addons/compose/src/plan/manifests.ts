/**
 * Converts StackServices to plain manifests for any Kubernetes cluster. It returns the objects that the Compose
 * controller would create, and warnings about features that do not work without Flotilla.
 */
import type { KubeObject } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { toObjectName } from '../stack-service/names.ts';
import type { StackService } from '../stack-service/stack-service.ts';
import { hasNamesInHosts } from './name-resolution.ts';
import { findUnservedAddresses, headlessService, networkObjects, networkAttachmentsOf } from './network.ts';
import { buildDockerOptions, hasNamedUser, isFilled } from './pod-template.ts';
import { type Subject, findRestartLimit } from './subject.ts';
import { buildWorkloads } from './workloads.ts';

export interface Manifests {
  readonly objects: readonly KubeObject[];
  /** Warnings about features that the manifests cannot express. Each starts with the name of the affected service. */
  readonly warnings: readonly string[];
}

/**
 * Builds plain Kubernetes manifests for the given StackServices.
 * @throws OperatingError `COMPOSE_INVALID` if a service shares another service's network namespace, which plain
 *   manifests cannot express
 */
export function buildManifests(services: readonly StackService[]): Manifests {
  const taken = new Set(services.map(({ metadata }) => metadata.name));
  const objects: KubeObject[] = [];
  const warnings: string[] = [];
  for (const { metadata, spec } of services) {
    if (spec.task.networkMode === 'service') {
      const message = `${metadata.name} uses the network of ${spec.task.networkService}, which plain manifests can't express`;
      throw new OperatingError('COMPOSE_INVALID', `${message}: to convert the other services, list them by name`);
    }
    const subject: Subject = {
      namespace: metadata.namespace,
      name: metadata.name,
      spec,
      cluster: { nodes: [], hasManagers: true, hasVirtualIps: false },
    };
    const aliases = new Set(
      networkAttachmentsOf(spec.task)
        .flatMap((network) => network.aliases ?? [])
        .map((alias) => alias.toLowerCase()),
    );
    aliases.delete(subject.name);
    const named = [...aliases].filter((alias) => toObjectName(alias) === alias && !taken.has(alias));
    const service = headlessService(subject);
    for (const name of named) taken.add(name);
    objects.push(
      ...networkObjects(subject),
      ...named.map((name) => ({ ...service, metadata: { ...service.metadata, name, annotations: undefined } })),
      ...buildWorkloads(subject, { policy: spec.update ?? {}, isPaused: false, tolerated: 0 }),
    );
    const unnamed = [...aliases].filter((alias) => !named.includes(alias));
    warnings.push(...lossesOf(subject, unnamed).map((loss) => `${subject.name}: ${loss}`));
  }
  // The JSON round trip removes properties that are `undefined`, which YAML cannot represent.
  return { objects: JSON.parse(JSON.stringify(objects)) as KubeObject[], warnings };
}

function lossesOf(subject: Subject, unnamed: readonly string[]): readonly string[] {
  const { spec } = subject;
  const { task, dependsOn = [] } = spec;
  const options = buildDockerOptions(subject);
  const keys = Object.entries({
    init: options.init,
    'anonymous volumes of volumes_from': task.volumesFrom,
    stop_signal: options.stopSignal,
    ulimits: options.ulimits,
    'variables without a value': options.unsetVariables,
    pids_limit: options.maxPids,
    'tmpfs options': task.mounts?.find(({ flags, mode, owner }) => flags ?? mode ?? owner),
    'owners of secrets and configs': task.files?.find(({ owner }) => owner),
    devices: options.devices,
    hostname: options.hostname,
    domainname: options.domainName,
    extra_hosts: options.hosts,
    max_attempts: findRestartLimit(spec),
  }).flatMap(([key, value]) => (value === undefined ? [] : key));
  const filled = (task.mounts ?? []).filter(isFilled).map(({ target }) => target);
  const anonymous = (task.mounts ?? [])
    .filter(({ type, source }) => type === 'volume' && !source)
    .map(({ target }) => target);
  const losses = [
    anonymous.length > 0 &&
      `its anonymous volumes are deleted with their pod (${anonymous.join(', ')}); give them names`,
    dependsOn.length > 0 && `it starts without waiting for ${dependsOn.map(({ service }) => service).join(', ')}`,
    spec.update?.failureAction === 'rollback' && 'a failed update is not rolled back',
    spec.mode === 'global-job' && 'Kubernetes has no global job, so its workload is left out',
    unnamed.length > 0 && `only Flotilla resolves ${unnamed.join(', ')}`,
    hasNamedUser(task) && `only Flotilla looks up the user "${task.user}"; use numbers`,
    filled.length > 0 && `only Flotilla fills an empty volume from the image (${filled.join(', ')})`,
    keys.length > 0 && `only Flotilla applies its ${keys.join(', ')}`,
    task.sysctls !== undefined && 'other kubelets set an unsafe sysctl only if their allow list has it',
    hasNamesInHosts(task) && 'it has custom DNS servers, so it cannot resolve the names of the other services',
    task.networkMode === 'loopback' && 'on other clusters only its NetworkPolicy keeps it off the network',
    ...findUnservedAddresses(subject).map((address) => `it does not have the fixed address ${address}`),
  ];
  return losses.filter((loss) => loss !== false);
}
