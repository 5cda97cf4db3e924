/**
 * Translates the keys of a Compose service that configure its process: command, init process, stop signal, limits,
 * sysctls and lifecycle hooks.
 */
import { type StringMap, type Ulimit, kernelMaxPids } from '@flotilla/api';
import { shellQuote } from '@flotilla/base';
import type { Task } from '../../stack-service/stack-service.ts';
import { parseStopSignal } from '../../stack-service/stop-signal.ts';
import { type Subject, toWholeSeconds, unlessEmpty } from './subject.ts';

/** The default per-pod process limit, that is, the default of the kubelet's `--pod-max-pids`. */
const usualPodMaxPids = 4096;

export function translateProcess(subject: Subject): Partial<Task> {
  const { service, refuse } = subject;
  const { entrypoint, working_dir: workingDir, stop_grace_period: graceMs } = service;
  if (workingDir && !workingDir.startsWith('/')) refuse('working_dir', 'must be an absolute path');
  if (service.pre_start?.some((hook) => hook.per_replica)) refuse('pre_start', 'per_replica is not supported');
  if (service.pre_start?.length && service.volumes?.some(({ type, source }) => type === 'volume' && !source))
    refuse('pre_start', "a hook would not see the service's anonymous volumes: give them names");
  return {
    // In Docker, the entrypoint `[""]` clears the image's entrypoint, just like an empty list.
    entrypoint: entrypoint?.length === 1 && entrypoint[0] === '' ? [] : (entrypoint ?? undefined),
    command: service.command ?? undefined,
    workingDir: workingDir || undefined,
    tty: service.tty,
    stdin: service.stdin_open,
    init: service.init || undefined,
    ulimits: unlessEmpty(ulimitsOf(subject)),
    maxPids: maxPidsOf(subject),
    keepsNoLog: keepsNoLog(subject),
    sysctls: unlessEmpty(sysctlsOf(subject)),
    postStart: hookCommand('post_start', subject),
    preStop: hookCommand('pre_stop', subject),
    stopSignal: stopSignalOf(subject),
    stopGraceSeconds: graceMs === 0 ? 0 : toWholeSeconds(graceMs),
  };
}

function ulimitsOf({ service }: Subject): readonly Ulimit[] {
  return Object.entries(service.ulimits ?? {}).map(([name, limit]) =>
    typeof limit === 'number' ? { name, soft: limit, hard: limit } : { name, ...limit },
  );
}

/** Returns the service's process limit, or undefined if it has none. As in Docker, a negative limit means unlimited. */
function maxPidsOf({ service, warn }: Subject): number | undefined {
  const limit = service.pids_limit || service.deploy?.resources?.limits?.pids || 0;
  if (limit < 0 || limit > usualPodMaxPids) {
    const key = service.pids_limit ? 'pids_limit' : 'deploy.resources.limits.pids';
    warn(key, `a service has at most ${usualPodMaxPids} processes and threads, unless its node sets --pod-max-pids`);
  }
  return limit > 0 ? Math.min(limit, kernelMaxPids) : undefined;
}

/**
 * Validates and returns the service's sysctls. As in Docker, a sysctl is allowed only if it belongs to a network or IPC
 * namespace that the container does not share.
 */
function sysctlsOf({ service, refuse }: Subject): StringMap | undefined {
  const { sysctls, network_mode: mode = '', ipc } = service;
  for (const name of Object.keys(sysctls ?? {})) {
    const isNetwork = /^net[./]/.test(name);
    if (!isNetwork && !/^(kernel[./](shm|msg|sem$)|fs[./]mqueue[./])/.test(name))
      refuse('sysctls', `${name} belongs to the whole machine: set it there, with \`sysctl -w\``);
    if (isNetwork && /^(host$|none$|service:|container:)/.test(mode))
      refuse('sysctls', `${name} can't be set in network mode ${mode}`);
    if (!isNetwork && ipc === 'host') refuse('sysctls', `${name} can't be set with ipc: host`);
  }
  return sysctls;
}

function stopSignalOf({ service: { stop_signal: given }, refuse }: Subject): string | undefined {
  if (!given) return undefined;
  return parseStopSignal(given) ?? refuse('stop_signal', `"${given}" is not a signal`);
}

/**
 * Returns a single command that runs the service's `post_start` or `pre_stop` hooks. A Kubernetes container has only
 * one hook of each kind, so multiple hooks, or a hook with a working directory or environment, are wrapped in
 * `/bin/sh -c`.
 */
function hookCommand(key: 'post_start' | 'pre_stop', { service, refuse }: Subject): readonly string[] | undefined {
  const hooks = (service[key] ?? []).filter(({ command }) => command?.length);
  if (hooks.some(({ user, privileged }) => (user && user !== service.user) || (privileged && !service.privileged)))
    refuse(key, "a hook can't have another user or more privileges than its service");
  const [first] = hooks;
  if (!first) return undefined;
  if (hooks.length === 1 && !first.working_dir && !unlessEmpty(first.environment)) return first.command ?? undefined;
  const lines = hooks.map(({ command, working_dir: directory, environment = {} }) => {
    const variables = Object.entries(environment).flatMap(([name, value]) =>
      value === null ? [] : `${name}=${value}`,
    );
    const steps = [
      ...(directory ? [['cd', directory]] : []),
      ...variables.map((variable) => ['export', variable]),
      command ?? [],
    ];
    return `(${steps.map((words) => words.map(shellQuote).join(' ')).join(' && ')})`;
  });
  return ['/bin/sh', '-c', lines.join(' && ')];
}

function keepsNoLog({ service: { logging: { driver, options = {} } = {} }, warn }: Subject): true | undefined {
  if (driver === 'none') return true;
  return driver || Object.keys(options).length > 0 ? warn('logging', 'ignored: not supported') : undefined;
}
