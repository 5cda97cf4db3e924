/** Validates the rules of a StackService spec that the CRD schema cannot express. */
import { isIP } from 'node:net';
import { hostGateway, isHostsName, isKernelHostname, isUlimit } from '@flotilla/api';
import type { StackServiceSpec, Task } from '../stack-service/stack-service.ts';
import { networkAttachmentsOf } from './network.ts';
import { placementProblems } from './placement.ts';
import { anonymousVolumesMax, countAnonymousVolumes, countedTargetLength } from './retention.ts';
import { canEndForGood, isGlobal } from './subject.ts';

/** The maximum number of replicas for services in which each replica may need a separate workload object. */
const slotsMax = 500;
const claimNameMaxLength = 253;
/**
 * The maximum total length of a service's network names. They are all joined into one DNS search domain, and musl
 * ignores a `search` line longer than 255 characters.
 */
const networkNamesMaxLength = 108;

/**
 * Returns the reasons why the controller would refuse to run a spec, or an empty list if it is valid. Clients call this
 * before they write a StackService.
 */
export function findSpecProblems(spec: StackServiceSpec): readonly string[] {
  const { task, ports = [], replicas = 1 } = spec;
  const { mounts = [], files = [], healthcheck: { test: [type, ...words] = ['NONE'] } = {} } = task;
  const targets = [...mounts, ...files].map(({ target }) => target);
  const published = ports.flatMap(({ published: port, protocol = 'TCP', hostIP = '' }) =>
    port ? `${hostIP}:${port}/${protocol}` : [],
  );
  const networkNames = networkAttachmentsOf(task).map(({ name }) => name);
  const problems = [
    ...placementProblems(task.placement ?? {}),
    (task.placement?.maxReplicasPerNode ?? 0) > 1 && 'the only supported limit of replicas per node is 1',
    ...repeated(targets).map((target) => `${target} is mounted twice`),
    ...repeated(published).map((port) => `port ${port.replace(/^:/, '')} is published twice`),
    ...mounts.map(
      ({ type: kind, source, target }) =>
        (kind === 'bind' || kind === 'device') &&
        !source?.startsWith('/') &&
        `the ${kind} mount at ${target} needs an absolute source`,
    ),
    ...mounts.map(
      ({ recursive, readOnly, followsHost, target }) =>
        recursive === 'readonly' &&
        (!readOnly || followsHost === true) &&
        `the recursively read-only mount at ${target} must be read-only, and can't have propagation`,
    ),
    ...ports.map(({ hostIP }) => hostIP !== undefined && isIP(hostIP) === 0 && `"${hostIP}" is not an IP address`),
    task.networkMode !== undefined &&
      ports.some(
        (port) => task.networkMode !== 'host' || port.hostIP !== '127.0.0.1' || port.published !== port.target,
      ) &&
      `a service in network mode ${task.networkMode} can't publish ports`,
    ...settingProblems(task),
    task.entrypoint?.length === 0 && !task.command?.length && 'an empty entrypoint needs a command',
    type !== undefined &&
      type !== 'NONE' &&
      !(['CMD', 'CMD-SHELL'].includes(type) && words.length > 0) &&
      'the test of a health check must be NONE, or CMD or CMD-SHELL followed by a command',
    networkNames.join().length > networkNamesMaxLength &&
      `the names of a service's networks may have ${networkNamesMaxLength} characters in all`,
    (canEndForGood(spec) || task.retention !== undefined) &&
      !isGlobal(spec) &&
      spec.mode !== 'replicated-job' &&
      replicas > slotsMax &&
      `a service of Compose, or one that does not always restart, may have ${slotsMax} replicas at most`,
    countAnonymousVolumes({ spec }) > anonymousVolumesMax &&
      `the replicas of a service may have at most ${anonymousVolumesMax} anonymous volumes in total; a volume with a long path counts once for each ${countedTargetLength} characters`,
    mounts.some(({ type: kind, source = '' }) => kind === 'volume' && source.length > claimNameMaxLength) &&
      `the name of a volume may have ${claimNameMaxLength} characters at most`,
  ];
  return problems.filter((problem) => problem !== false);
}

function settingProblems(task: Task): readonly (string | false)[] {
  const { hostname, domainName, extraHosts = [], dns = [], ulimits = [] } = task;
  const fixed = networkAttachmentsOf(task).flatMap(({ address }) => address ?? []);
  return [
    hostname !== undefined &&
      !isKernelHostname(hostname) &&
      `the hostname "${hostname}" must have 1 to 64 letters, digits, dots, dashes and underscores`,
    domainName !== undefined && !isHostsName(domainName) && `"${domainName}" is not a domain name`,
    ...extraHosts.map(({ name }) => !isHostsName(name) && `"${name}" is not a host name`),
    ...[...extraHosts.map(({ address }) => address).filter((one) => one !== hostGateway), ...dns, ...fixed].map(
      (address) => isIP(address) === 0 && `"${address}" is not an IP address`,
    ),
    ...ulimits.map(
      (limit) => !isUlimit(limit) && `the ulimit ${limit.name} is unknown, or its soft limit exceeds its hard limit`,
    ),
    task.networkMode === 'service' && !task.networkService && 'the network mode service needs a networkService',
  ];
}

function repeated(values: readonly string[]): readonly string[] {
  const seen = new Set<string>();
  return [...new Set(values.filter((value) => seen.size === seen.add(value).size))];
}
