/** Measures each process and each machine of a cluster, from outside of its namespaces. */
import { readFileSync, readdirSync, readlinkSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { persist, runOn } from './actions.ts';
import type { SoakCluster, SoakMachine } from './clusters.ts';
import type { Measurement, Quantity } from './measurements.ts';

interface ProcessState {
  readonly name: string;
  readonly pid: number;
  /**
   * The process's resident memory. It excludes the pages of mapped files, which the kernel drops and reloads as other
   * programs need memory.
   */
  readonly residentBytes: number;
  readonly threads: number;
  /** The target of each open descriptor. */
  readonly descriptors: readonly string[];
  readonly mountNamespace: string;
  readonly networkNamespace: string;
  readonly mounts: readonly string[];
  readonly links: readonly string[];
}

/** Returns all measurements except the live heaps, which `heap-probes.ts` adds. */
export async function measureCluster({ machines }: SoakCluster): Promise<readonly Measurement[]> {
  const measurements: Measurement[] = [];
  for (const machine of machines) {
    // Retry on errors, because a process or a cgroup can disappear while it is being read.
    await persist(`${machine.host.name} is measured`, async () =>
      measurements.push(...(await measureMachine(machine))),
    );
  }
  return measurements;
}

async function measureMachine(soakMachine: SoakMachine): Promise<readonly Measurement[]> {
  const { host } = soakMachine;
  const machine = host.name;
  const processes = host.pids().flatMap((pid) => readProcess(pid) ?? []);
  const count = (quantity: Quantity, items: readonly string[]) => ({ machine, quantity, value: items.length, items });
  const ofProcesses = processes.flatMap(({ name, pid, residentBytes, threads, descriptors }): Measurement[] => [
    { machine, process: { name, pid }, quantity: 'resident memory', value: residentBytes },
    { machine, process: { name, pid }, quantity: 'threads', value: threads },
    { ...count('descriptors', descriptors), process: { name, pid } },
  ]);
  const oneForEach = (namespace: 'mountNamespace' | 'networkNamespace'): readonly ProcessState[] => [
    ...new Map(processes.map((one) => [one[namespace], one])).values(),
  ];
  const networks = oneForEach('networkNamespace');
  const rules: string[] = [];
  for (const { pid } of networks) rules.push(...(await listRules(pid)));
  // Events are left out, because they outlive their objects by an hour.
  const keys = lines(await runOn(soakMachine, 'etcdctl get --prefix --keys-only --consistency=s /'));
  return [
    ...ofProcesses,
    count(
      'processes',
      processes.map(({ name }) => name),
    ),
    count(
      'mounts',
      oneForEach('mountNamespace').flatMap(({ mounts }) => mounts),
    ),
    count('cgroups', lines(await host.sh('find /sys/fs/cgroup -type d'))),
    count(
      'links',
      networks.flatMap(({ links }) => links),
    ),
    count('rules', rules),
    count(
      'store keys',
      keys.filter((key) => !key.startsWith('/registry/events/')),
    ),
    ...(await measureDisk(soakMachine)),
  ];
}

/** Returns undefined if the process has exited and was reaped. */
function readProcess(pid: number): ProcessState | undefined {
  const read = (file: string): string => readFileSync(`/proc/${pid}/${file}`, 'latin1');
  return unlessGone(() => {
    const status = read('status');
    const field = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1] ?? 0);
    const name = nameProcess(read('cmdline').split('\0'));
    const common = { pid, residentBytes: (field('RssAnon') + field('VmSwap')) * 1024, threads: field('Threads') };
    // A zombie has released everything but its pid. It is counted, because a parent that never reaps its children leaks them.
    if (/^State:\s+Z/m.test(status)) {
      return {
        ...common,
        name: 'zombie',
        descriptors: [],
        mountNamespace: '',
        networkNamespace: '',
        mounts: [],
        links: [],
      };
    }
    const link = (path: string): string => readlinkSync(`/proc/${pid}/${path}`);
    return {
      ...common,
      name,
      descriptors: listDescriptors(pid, name),
      mountNamespace: link('ns/mnt'),
      networkNamespace: link('ns/net'),
      mounts: lines(read('mountinfo')).map((line) => line.split(' ')[4] ?? ''),
      links: [...read('net/dev').matchAll(/^\s*(\S+):/gm)].map(([, device = '']) => device),
    };
  });
}

/**
 * Up to this many of a kubelet's container pipes are left out of its descriptor count. A kubelet creates these pipes in
 * advance, 24 at a time, so the number of unused ones rises and falls without any leak. They are recognized by their
 * mode, 0666.
 */
const pooledPipesMax = 32;

function listDescriptors(pid: number, processName: string): readonly string[] {
  let uncounted = /^flotilla (kubelet|agent)$/.test(processName) ? pooledPipesMax : 0;
  const describe = (path: string): string | undefined => {
    const target = readlinkSync(path);
    const isPooled = target.startsWith('pipe:') && (statSync(path).mode & 0o777) === 0o666;
    return isPooled && uncounted-- > 0 ? undefined : target;
  };
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => unlessGone(() => describe(`/proc/${pid}/fd/${fd}`)) ?? []);
}

/** Returns `flotilla COMMAND` for a Flotilla daemon, the script's name for another Node program, and otherwise the program's name. */
function nameProcess([program = '', ...args]: readonly string[]): string {
  if (basename(program) !== 'node') return basename(program);
  const [script = '', command] = args.filter((arg) => !arg.startsWith('--'));
  if (script === '-e') return 'node -e';
  return basename(script, '.js') === 'flotilla' ? `flotilla ${command}` : basename(script, '.cjs');
}

/** Lists the nftables rules, chains and set elements, the routes and the routing rules in the network namespace of a process. */
async function listRules(pid: number): Promise<readonly string[]> {
  if (unlessGone(() => readlinkSync(`/proc/${pid}/ns/net`)) === undefined) return [];
  const script = 'PATH=$PATH:/usr/sbin; nft --json list ruleset; ip route show table all; ip rule';
  const { code, stdout, stderr } = await runProgram(['nsenter', `--target=${pid}`, '--net', 'sh', '-ec', script]);
  if (code !== 0) throw new Error(`failed to list the rules: ${stderr}`);
  const [ruleset = '', ...routes] = lines(stdout);
  const { nftables } = JSON.parse(ruleset) as { nftables: Record<string, { name?: string; elem?: unknown[] }>[] };
  const objects = nftables.flatMap((entry) =>
    Object.entries(entry).flatMap(([kind, { elem = [], ...object }]) => [
      `${kind} ${JSON.stringify(object)}`,
      ...elem.map((element) => `element of ${object.name} ${JSON.stringify(element)}`),
    ]),
  );
  return [...objects, ...routes];
}

/**
 * These files grow by design until they are rotated, compacted or collected, so each group has its own growth limit. A
 * file belongs to the first group whose pattern matches.
 */
const rotatedFiles: readonly (readonly [Quantity, RegExp])[] = [
  ['disk: store log', /\/store\/[^/]+\/(log|reserve)\//],
  ['disk: store data', /\/store\//],
  ['disk: snapshots', /^\/var\/lib\/flotilla\/snapshots\//],
  ['disk: logs', /\/(flotilla|single)\/logs\//],
  ['disk: shared images', /^\/var\/lib\/flotilla\/shared-images\//],
];

async function measureDisk({ host }: SoakMachine): Promise<readonly Measurement[]> {
  const listing = await host.sh("find /var/lib /var/log /run /dev/shm -xdev -printf '%k %p\\n'");
  const files = lines(listing).map((line) => {
    const path = line.slice(line.indexOf(' ') + 1);
    const [quantity = 'disk: other'] = rotatedFiles.find(([, pattern]) => pattern.test(path)) ?? [];
    return { path, quantity, bytes: Number.parseInt(line, 10) * 1024 };
  });
  const filesOf = (quantity: Quantity) => files.filter((file) => file.quantity === quantity);
  const others = filesOf('disk: other').map(({ path }) => path);
  return [
    { machine: host.name, quantity: 'files', value: others.length, items: others },
    ...[...rotatedFiles.map(([quantity]) => quantity), 'disk: other' as const].map((quantity) => ({
      machine: host.name,
      quantity,
      value: filesOf(quantity).reduce((sum, { bytes }) => sum + bytes, 0),
    })),
  ];
}

function lines(text: string): readonly string[] {
  return text.split('\n').filter((line) => line !== '');
}

/** Returns undefined if the process or the descriptor no longer exists. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}
