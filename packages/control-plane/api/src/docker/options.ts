/**
 * The settings of a Docker container that a pod's spec can't express. They stand in the annotation `dockerAnnotations.options`, which
 * anybody may write, so none of them gives a pod more than its Pod Security level allows.
 */
import { isIP } from 'node:net';
import { OperatingError, isRecord, memoizedWeakly } from '@flotilla/base';
import type { Pod, StringMap } from '../object.ts';
import { dockerAnnotations } from '../pod/docker-annotations.ts';

/** Docker's names of the resource limits, in the order of their numbers in Linux. */
export const ulimitNames: readonly string[] =
  'cpu fsize data stack core rss nproc nofile memlock as locks sigpending msgqueue nice rtprio rttime'.split(' ');

/** In place of an address: that of the machine which runs the container. */
export const hostGateway = 'host-gateway';

/** -1 means unlimited. */
export interface Ulimit {
  /** One of `ulimitNames`. */
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}

/** The flags that can be added to a mount. Each only takes a right away. */
export const mountFlagNames = ['noexec', 'nosuid'] as const;
export type MountFlag = (typeof mountFlagNames)[number];

export interface HostEntry {
  readonly name: string;
  /** An IP address, or `hostGateway`. */
  readonly address: string;
}

/** Linux never has more processes than this (PID_MAX_LIMIT). */
export const kernelMaxPids = 2 ** 22;

export interface DockerOptions {
  /** The first container's program runs below an init process, which reaps orphans. */
  readonly init?: boolean | undefined;
  /** For the first container: a name such as `SIGINT`, or a number. Default: the image's. */
  readonly stopSignal?: string | undefined;
  /** For the first container. A limit that the node can't or may not grant is lowered, with an event. */
  readonly ulimits?: readonly Ulimit[] | undefined;
  /** The most processes and threads of the first container. The node's limit for a pod holds too. */
  readonly maxPids?: number | undefined;
  /** A mount path of the first container → further flags of that mount. */
  readonly mountFlags?: Readonly<Record<string, readonly MountFlag[]>> | undefined;
  /** The mount paths of the first container's hostPath volumes that are devices, which it may open. */
  readonly devices?: readonly string[] | undefined;
  /** The node sets any namespaced sysctl of the pod's spec. The Pod Security level `baseline` still admits only the safe ones. */
  readonly anySysctl?: boolean | undefined;
  /** A hostname that is not a DNS label, such as `mail.example.com`. */
  readonly hostname?: string | undefined;
  /** Makes `HOSTNAME.DOMAIN` the pod's first name in /etc/hosts. */
  readonly domainName?: string | undefined;
  /** Further names of the pod's own address in /etc/hosts. */
  readonly ownNames?: readonly string[] | undefined;
  /** Entries of /etc/hosts that `hostAliases` does not allow. */
  readonly hosts?: readonly HostEntry[] | undefined;
  /** A Service of the pod's namespace whose `dockerAnnotations.hosts` the node keeps in the pod's /etc/hosts. */
  readonly hostsFrom?: string | undefined;
  /**
   * The containers do not use the pod's network. With `loopback` each has only a loopback interface. With labels, they have the network
   * and the name resolution of a running pod of this namespace and node that has these labels, and wait until there is one. A pod with
   * `hostNetwork` or `hostUsers: false` does not count.
   */
  readonly network?: 'loopback' | StringMap | undefined;
}

/** Whether a name can stand in /etc/hosts. */
export function isHostsName(name: unknown): boolean {
  return typeof name === 'string' && /^[-\w.*]{1,253}$/.test(name);
}

/** Whether the kernel accepts the name as a hostname, and it can stand in /etc/hosts. */
export function isKernelHostname(name: unknown): boolean {
  return typeof name === 'string' && /^\w[-\w.]{0,63}$/.test(name);
}

export function isUlimit(value: unknown): boolean {
  if (!isRecord(value) || !ulimitNames.some((name) => name === value['name'])) return false;
  const [soft = NaN, hard = NaN] = [value['soft'], value['hard']].map((amount) =>
    amount === -1 ? Infinity : Number.isInteger(amount) ? Number(amount) : NaN,
  );
  return soft >= 0 && soft <= hard;
}

const isText = (value: unknown): boolean => typeof value === 'string';
const isFlag = (value: unknown): boolean => typeof value === 'boolean';
const listOf =
  (isItem: (item: unknown) => boolean, maxLength: number) =>
  (value: unknown): boolean =>
    Array.isArray(value) && value.length <= maxLength && value.every(isItem);

function isHostEntry(value: unknown): boolean {
  const { name, address } = isRecord(value) ? value : {};
  return isHostsName(name) && typeof address === 'string' && (address === hostGateway || isIP(address) !== 0);
}

const isMountFlagList = listOf((flag) => mountFlagNames.some((name) => name === flag), mountFlagNames.length);

const rules: Readonly<Record<keyof DockerOptions, (value: unknown) => boolean>> = {
  init: isFlag,
  stopSignal: (value) => typeof value === 'string' && /^[A-Z0-9+]{1,12}$/.test(value),
  ulimits: listOf(isUlimit, ulimitNames.length),
  maxPids: (value) => Number.isInteger(value) && Number(value) >= 1 && Number(value) <= kernelMaxPids,
  mountFlags: (value) => isRecord(value) && Object.values(value).every(isMountFlagList),
  devices: listOf(isText, 256),
  anySysctl: isFlag,
  hostname: isKernelHostname,
  domainName: isHostsName,
  ownNames: listOf(isHostsName, 1000),
  hosts: listOf(isHostEntry, 1000),
  hostsFrom: isText,
  network: (value) =>
    value === 'loopback' || (isRecord(value) && Object.keys(value).length > 0 && Object.values(value).every(isText)),
};

/** Returns the options, or what is wrong with them. An unknown option is wrong, because it may be a restriction. */
export const parseDockerOptions = memoizedWeakly(({ metadata }: Pod): DockerOptions | string => {
  const problem = `the annotation ${dockerAnnotations.options}`;
  let value: unknown;
  try {
    value = JSON.parse(metadata.annotations?.[dockerAnnotations.options] ?? '{}');
  } catch {
    return `${problem} is not JSON`;
  }
  if (!isRecord(value)) return `${problem} must be a JSON object`;
  const known = new Map(Object.entries(rules));
  const [wrong] = Object.entries(value).find(([key, option]) => known.get(key)?.(option) !== true) ?? [];
  return wrong === undefined ? value : `${problem} has an unknown or invalid option "${wrong.slice(0, 40)}"`;
});

/** @throws OperatingError `CONTAINER_CONFIG` */
export function readDockerOptions(pod: Pod): DockerOptions {
  const options = parseDockerOptions(pod);
  if (typeof options === 'string') throw new OperatingError('CONTAINER_CONFIG', options);
  return options;
}
