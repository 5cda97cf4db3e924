/** The keys of a service that shape its process: its init process, signals, limits, sysctls and hooks. */
import { constants } from 'node:os';
import { type StringMap, type Ulimit, kernelMaxPids } from '@flotilla/api';
import type { Task } from '../../stack-service/stack-service.ts';
import { type Subject, toWholeSeconds, unlessEmpty } from './subject.ts';

const lastSignal = 64;
/** SIGRTMIN as the C library defines it on Linux. */
const firstRealTimeSignal = 34;
/** The default of the kubelet's `--pod-max-pids`. */
const usualPodMaxPids = 4096;

export function translateProcess(subject: Subject): Partial<Task> {
  const { service, refuse } = subject;
  const { entrypoint, working_dir: workingDir, stop_grace_period: graceMs } = service;
  if (workingDir && !workingDir.startsWith('/')) refuse('working_dir', 'must be an absolute path');
  if (service.pre_start?.length) refuse('pre_start', 'not supported: use a service that this one depends on');
  return {
    // For Docker, an entrypoint of one empty word is none.
    entrypoint: entrypoint?.length === 1 && entrypoint[0] === '' ? [] : (entrypoint ?? undefined),
    command: service.command ?? undefined,
    workingDir: workingDir || undefined,
    tty: service.tty,
    stdin: service.stdin_open,
    init: service.init || undefined,
    ulimits: unlessEmpty(ulimitsOf(subject)),
    maxPids: maxPidsOf(subject),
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

/** For Docker, a negative limit is none. */
function maxPidsOf({ service, warn }: Subject): number | undefined {
  const limit = service.pids_limit || service.deploy?.resources?.limits?.pids || 0;
  if (limit < 0 || limit > usualPodMaxPids) {
    const key = service.pids_limit ? 'pids_limit' : 'deploy.resources.limits.pids';
    warn(key, `a service has at most ${usualPodMaxPids} processes and threads, unless its node sets --pod-max-pids`);
  }
  return limit > 0 ? Math.min(limit, kernelMaxPids) : undefined;
}

/** Like Docker, it allows the sysctls of the namespaces that the container has for itself. */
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

/** Returns a name with `SIG`, or the number of a real-time signal. */
function stopSignalOf({ service: { stop_signal: given }, refuse }: Subject): string | undefined {
  if (!given) return undefined;
  const name = given.toUpperCase().replace(/^SIG/, '');
  if (`SIG${name}` in constants.signals) return `SIG${name}`;
  const [, end, offset = 0] = /^RT(MIN|MAX)([-+]\d+)?$/.exec(name) ?? [];
  const base = end === 'MIN' ? firstRealTimeSignal : lastSignal;
  const number = end ? base + Number(offset) : /^\d+$/.test(given) ? Number(given) : 0;
  return number >= 1 && number <= lastSignal ? String(number) : refuse('stop_signal', `"${given}" is not a signal`);
}

const quote = (word: string): string => `'${word.replaceAll("'", String.raw`'\''`)}'`;

/** A container has one hook of each kind, so several commands, a directory and variables need a shell. */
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
    return `(${steps.map((words) => words.map(quote).join(' ')).join(' && ')})`;
  });
  return ['/bin/sh', '-c', lines.join(' && ')];
}
