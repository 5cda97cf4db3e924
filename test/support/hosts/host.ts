/**
 * Creates a test host: a simulated machine made of network, mount, UTS, IPC, PID and cgroup namespaces, with a disk
 * image that survives a simulated power loss.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '@flotilla/base';
import type { ProgramResult } from '@flotilla/base/child-process';
import { until } from '@flotilla/base/test/support/until';
import { flotillaCommand } from '../cluster.ts';
import { invalidWritesVariable } from '../runner/invalid-writes.ts';
import { cpuSecondsIn, inCgroups, makeCgroup, pidsIn, setCpuLimit } from './cgroups.ts';
import { type Commands, type Daemon, findFirstChild, commandsIn, sourceFile } from './commands.ts';
import { type NatRouter, privateAddress, privateGateway, startNatRouter } from './nat-router.ts';
import { type Heal, segments } from './network.ts';

export interface HostOptions {
  /** The network segment to attach the host to, as an index into {@link segments}. Default: 0. */
  readonly segment?: 0 | 1;
  /** Whether the host is behind a NAT router of its own. `address` is then the router's. Default: false. */
  readonly isBehindNat?: boolean;
  /** The size of the host's disk in MiB. The image file is sparse. Default: 2048. */
  readonly diskMegabytes?: number;
  /** Whether {@link Host.shiftClock} can be used on this host. Requires a C compiler. Default: false. */
  readonly movableClock?: boolean;
  /**
   * Whether to delay every sync to disk by 500 ms. This does not affect statically linked programs, and requires a C
   * compiler. Default: false.
   */
  readonly slowSyncs?: boolean;
}

/**
 * A simulated machine for tests. `/etc`, `/var/lib` (including `$HOME`) and `/var/log` are on the host's own disk, and
 * `/run` is private to it. Everything else, including `/tmp`, is shared with the real machine.
 */
export interface Host extends Commands {
  readonly name: string;
  /** The address of `eth0`, which has the default route. */
  readonly address: string;
  /** Runs a `flotilla` command on the host until it exits. `flotilla` is also on the PATH of the host's scripts. */
  flotilla(...args: readonly string[]): Promise<ProgramResult>;
  /**
   * Converts a path on the running host to a path that the test process can open. Absolute symbolic links in it resolve
   * against the real machine's root, not the host's.
   */
  path(pathOnHost: string): string;
  /** Returns the IDs of the host's processes, in the test's PID namespace. */
  pids(): readonly number[];
  /** Returns the total CPU seconds of the host's processes, including those that have exited. */
  cpuSeconds(): number;
  /**
   * Simulates a power loss: disconnects the network, discards all unsynced writes, and kills all processes. Peers
   * receive no TCP reset.
   */
  powerOff(): Promise<void>;
  /** Boots the host again with the same disk and address. It does not start any program. */
  powerOn(): Promise<void>;
  /** Gives a powered-off host a new, empty disk, and therefore a new machine ID. Its name and address stay the same. */
  replaceDisk(): Promise<void>;
  /**
   * Freezes all processes and disconnects the network, like pausing a virtual machine. Returns a function that resumes
   * the host.
   */
  pause(): Promise<Heal>;
  /** Freezes all processes, while the kernel still answers on the network. Returns a function that thaws them. */
  freeze(): () => void;
  fillDisk(file?: string): Promise<Heal>;
  /** Limits the host to `cores` CPUs, which may be a fraction. `Infinity` removes the limit. */
  limitCpu(cores: number): void;
  /**
   * Offsets the host's wall clock from the real time by `seconds`, also in running programs. Statically linked programs
   * keep seeing the real time.
   */
  shiftClock(seconds: number): void;
  /**
   * Changes the host's IP address to another one in its segment. The address gets a finite lifetime, like a DHCP lease.
   * This also works while the host is powered off. Behind NAT, the router gets the address instead, and forgets its
   * mappings even if the address stays the same.
   */
  changeAddress(address: string): Promise<void>;
}

export interface HostPlace {
  readonly name: string;
  /** The last byte of the host's IPv4 address. */
  readonly number: number;
  readonly directory: string;
  readonly cgroups: readonly string[];
  readonly outside: Commands;
  /** An argv prefix that runs the command after it on the test network's router. */
  readonly enterOutside: readonly string[];
}

/**
 * A Perl script that shuts down the host's ext4 file system without flushing anything, as in a power loss. It uses the
 * ioctl EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
 */
const shutDownDisk = `open my $disk, '<', '/var/lib' or die $!; ioctl $disk, 0x8004587D, my $flags = pack 'L', 2 or die $!`;

export async function createHost(place: HostPlace, options: HostOptions): Promise<Host> {
  const { name, number, directory, cgroups, outside } = place;
  const { segment = 0 } = options;
  const router = `${segments[segment]}.1`;
  const scopes = cgroups.map((cgroup) => join(cgroup, 'init.scope'));
  const unified = (): string => cgroups.find((cgroup) => existsSync(join(cgroup, 'cgroup.freeze'))) ?? '';
  let address = `${segments[segment]}.${number}`;
  let running: { readonly boot: Daemon; readonly init: number } | undefined;
  let nat: NatRouter | undefined;

  const init = (): number => {
    assert(running !== undefined, `host ${name} is on`);
    return running.init;
  };
  const path = (pathOnHost: string): string => `/proc/${init()}/root${pathOnHost}`;
  const env = {
    PATH: `${join(directory, 'bin')}:${dirname(process.execPath)}:${process.env['PATH']}:/usr/sbin:/sbin`,
    HOME: '/var/lib/root',
    [invalidWritesVariable]: process.env[invalidWritesVariable],
    FLOTILLA_OPTIMIZE_LATE: process.env['FLOTILLA_OPTIMIZE_LATE'],
  };
  const commands = commandsIn(() => [...inCgroups(scopes), 'nsenter', `--target=${init()}`, '--all'], env);
  const setCable = async (state: 'plugged' | 'cut'): Promise<void> =>
    void (await outside.sh(`ip link set dev ${name} ${state === 'cut' ? 'nomaster' : `master segment${segment}`}`));
  const configureLink = (own: string, gateway: string): Promise<string> =>
    commands.sh(`ip link set eth0 up
      ip -4 address flush dev eth0
      ip address add ${own}/24 dev eth0 valid_lft 864000 preferred_lft 864000
      ip route replace default via ${gateway}`);
  const takeAddress = () => (nat ? nat.setPublicAddress(address, router) : configureLink(address, router));

  const host: Host = {
    ...commands,
    name,
    get address() {
      return address;
    },
    flotilla: (...args) => commands.run(['flotilla', ...args]),
    path,
    pids: () => pidsIn(unified()),
    cpuSeconds: () => cpuSecondsIn(unified()),
    async powerOn() {
      const namespaces = ['--net', '--mount', '--uts', '--ipc', '--cgroup', '--pid', '--fork', '--mount-proc'];
      const enter = () => [...inCgroups(cgroups), ...place.enterOutside];
      const boot = commandsIn(enter, env).start([
        'unshare',
        ...namespaces,
        'sh',
        sourceFile('boot.sh'),
        name,
        directory,
      ]);
      await boot.printed(/^started$/m);
      running = { boot, init: findFirstChild(boot.pid()) ?? 0 };
      const mac = `02:00:00:00:0${segment}:${number.toString(16).padStart(2, '0')}`;
      const [, pidOnRouter = ''] = /^NSpid:.*\s(\d+)\s+1$/m.exec(readFileSync(`/proc/${init()}/status`, 'utf8')) ?? [];
      if (options.isBehindNat === true) {
        nat = await startNatRouter(outside, pidOnRouter);
        await configureLink(privateAddress, privateGateway);
      }
      const farEnd = nat ? `wan netns ${nat.pid}` : `eth0 netns ${pidOnRouter}`;
      await outside.sh(`ip link add name ${name} up type veth peer address ${mac} name ${farEnd}`);
      await setCable('plugged');
      await takeAddress();
    },
    async powerOff() {
      await outside.sh(`ip link delete dev ${name}`);
      await nat?.stop();
      await commands.sh('perl -e "$1"', shutDownDisk);
      process.kill(init(), 'SIGKILL');
      await running?.boot.exited;
      running = undefined;
      await outside.sh(
        'for cgroup; do find "$cgroup" -mindepth 1 -depth -type d ! -path "$cgroup/init.scope" -delete; done',
        ...cgroups,
      );
      const loopDevices = () => outside.sh('losetup --associated "$1"', join(directory, 'disk.img'));
      await until(`the disk of ${name} is released`, loopDevices, { equals: '' });
    },
    async replaceDisk() {
      assert(running === undefined, `host ${name} is off`);
      for (const part of ['bin', 'disk', 'disk.img']) rmSync(join(directory, part), { recursive: true });
      await makeDisk(place, router, options);
    },
    async pause() {
      await setCable('cut');
      const thaw = host.freeze();
      return async () => {
        await setCable('plugged');
        thaw();
      };
    },
    freeze() {
      writeFileSync(join(unified(), 'cgroup.freeze'), '1');
      return () => writeFileSync(join(unified(), 'cgroup.freeze'), '0');
    },
    async fillDisk(file = '/var/lib/ballast') {
      await commands.sh(
        `for size in 268435456 16777216 1048576 65536 4096; do
        while fallocate --offset "$(stat -c %s "$1" || echo 0)" --length $size "$1"; do :; done
      done`,
        file,
      );
      return async () => void (await commands.sh('rm "$1"', file));
    },
    limitCpu: (cores) => cgroups.forEach((cgroup) => setCpuLimit(cgroup, cores)),
    shiftClock(seconds) {
      assert(options.movableClock === true, `host ${name} has a movable clock`);
      writeFileSync(path('/etc/clock-shift'), BigInt64Array.of(BigInt(seconds)), { flag: 'r+' });
    },
    async changeAddress(next) {
      address = next;
      if (running) await takeAddress();
    },
  };

  for (const cgroup of [...cgroups, ...scopes]) makeCgroup(cgroup);
  await makeDisk(place, router, options);
  await host.powerOn();
  return host;
}

async function makeDisk({ name, directory, outside }: HostPlace, router: string, options: HostOptions): Promise<void> {
  const content = join(directory, 'disk');
  for (const folder of ['bin', 'disk/etc', 'disk/work', 'disk/log', 'disk/lib/root']) {
    mkdirSync(join(directory, folder), { recursive: true });
  }
  symlinkSync(flotillaCommand, join(directory, 'bin/flotilla'));
  const preloaded = [
    ...(options.movableClock === true ? ['shift-clock'] : []),
    ...(options.slowSyncs === true ? ['slow-syncs'] : []),
  ];
  const libraryPath = (name: string): string => join(directory, `${name}.so`);
  const files = {
    hostname: `${name}\n`,
    hosts: `127.0.0.1 localhost\n127.0.1.1 ${name}\n`,
    'machine-id': `${randomBytes(16).toString('hex')}\n`,
    'resolv.conf': `nameserver ${router}\n`,
    ...(options.movableClock === true && { 'clock-shift': Buffer.alloc(8) }),
    ...(preloaded.length > 0 && { 'ld.so.preload': `${preloaded.map(libraryPath).join('\n')}\n` }),
  };
  for (const [file, text] of Object.entries(files)) writeFileSync(join(content, 'etc', file), text);
  for (const one of preloaded) {
    await outside.sh('cc -shared -fPIC -O2 -o "$1" "$2" -ldl', libraryPath(one), sourceFile(`${one}.c`));
  }
  const format = 'mkfs.ext4 -q -m 0 -E lazy_journal_init=1,assume_storage_prezeroed=1 -d "$1" "$2" "$3"';
  await outside.sh(format, content, join(directory, 'disk.img'), `${options.diskMegabytes ?? 2048}M`);
}
