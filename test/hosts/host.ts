/** A test host: network, mount, UTS, IPC, PID and cgroup namespaces, and a disk that outlives a loss of power. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '@flotilla/base';
import type { ProgramResult } from '@flotilla/base/child-process';
import { flotillaCommand } from '../e2e/support/cluster.ts';
import { until } from '../e2e/support/until.ts';
import { cpuSecondsIn, inCgroups, makeCgroup, pidsIn, setCpuLimit } from './cgroups.ts';
import { type Commands, type Daemon, findFirstChild, commandsIn, sourceFile } from './commands.ts';
import { type Heal, segments } from './network.ts';

export interface HostOptions {
  /** The index in {@link segments}. Default: 0. */
  readonly segment?: 0 | 1;
  /** Default: 2048. The image is sparse. */
  readonly diskMegabytes?: number;
  /** Allows {@link Host.shiftClock}. Needs a C compiler. Default: false. */
  readonly movableClock?: boolean;
  /** Makes each sync take 500 ms longer, except in statically linked programs. Needs a C compiler. Default: false. */
  readonly slowSyncs?: boolean;
}

/** `/etc`, `/var/lib` (with `$HOME`) and `/var/log` are on its disk, `/run` is its own; all else, `/tmp` too, is the machine's. */
export interface Host extends Commands {
  readonly name: string;
  /** The address of `eth0`, which has the default route. */
  readonly address: string;
  /** Runs `flotilla`, which is also on the host's PATH, to completion. */
  flotilla(...args: readonly string[]): Promise<ProgramResult>;
  /** The path at which the test finds a file of the running host. Absolute symbolic links lead astray. */
  path(pathOnHost: string): string;
  /** Its processes, as the test sees them. */
  pids(): readonly number[];
  /** CPU time of all its processes, also of those that have ended. */
  cpuSeconds(): number;
  /** Cuts the cable, drops all that was not synced to the disk, and ends all processes. No peer hears a reset. */
  powerOff(): Promise<void>;
  /** Boots with the same disk and address. Starts no program. */
  powerOn(): Promise<void>;
  /** Gives a host that is off a new, empty disk, and with it a new machine id. Its name and address stay. */
  replaceDisk(): Promise<void>;
  /** Freezes all processes and cuts the cable, as the pause of a virtual machine does. */
  pause(): Promise<Heal>;
  fillDisk(): Promise<Heal>;
  /** Limits the host to this share of one core. `Infinity` lifts the limit. */
  limitCpu(cores: number): void;
  /** Sets the wall clock this far from the true time, also in running programs. Statically linked ones keep the true time. */
  shiftClock(seconds: number): void;
  /** Replaces the address by another of its segment, with a lifetime as DHCP gives it. Works on a host that is off, too. */
  changeAddress(address: string): Promise<void>;
}

export interface HostPlace {
  readonly name: string;
  /** The last byte of its address. */
  readonly number: number;
  readonly directory: string;
  readonly cgroups: readonly string[];
  readonly outside: Commands;
  /** The prefix of an argv that runs the rest on the router. */
  readonly enterOutside: readonly string[];
}

/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. */
const shutDownDisk = `open my $disk, '<', '/var/lib' or die $!; ioctl $disk, 0x8004587D, my $flags = pack 'L', 2 or die $!`;

export async function createHost(place: HostPlace, options: HostOptions): Promise<Host> {
  const { name, number, directory, cgroups, outside } = place;
  const { segment = 0 } = options;
  const router = `${segments[segment]}.1`;
  const scopes = cgroups.map((cgroup) => join(cgroup, 'init.scope'));
  const unified = (): string => cgroups.find((cgroup) => existsSync(join(cgroup, 'cgroup.freeze'))) ?? '';
  let address = `${segments[segment]}.${number}`;
  let running: { readonly boot: Daemon; readonly init: number } | undefined;

  const init = (): number => {
    assert(running !== undefined, `host ${name} is on`);
    return running.init;
  };
  const path = (pathOnHost: string): string => `/proc/${init()}/root${pathOnHost}`;
  const env = {
    PATH: `${join(directory, 'bin')}:${dirname(process.execPath)}:${process.env['PATH']}:/usr/sbin:/sbin`,
    HOME: '/var/lib/root',
  };
  const commands = commandsIn(() => [...inCgroups(scopes), 'nsenter', `--target=${init()}`, '--all'], env);
  const setCable = async (state: 'plugged' | 'cut'): Promise<void> =>
    void (await outside.sh(`ip link set dev ${name} ${state === 'cut' ? 'nomaster' : `master segment${segment}`}`));
  const configureLink = (): Promise<string> =>
    commands.sh(`ip link set eth0 up
      ip -4 address flush dev eth0
      ip address add ${address}/24 dev eth0 valid_lft 864000 preferred_lft 864000
      ip route replace default via ${router}`);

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
      const [, pidOnRouter] = /^NSpid:.*\s(\d+)\s+1$/m.exec(readFileSync(`/proc/${init()}/status`, 'utf8')) ?? [];
      await outside.sh(`ip link add name ${name} up type veth peer name eth0 address ${mac} netns ${pidOnRouter}`);
      await setCable('plugged');
      await configureLink();
    },
    async powerOff() {
      await outside.sh(`ip link delete dev ${name}`);
      await commands.sh('perl -e "$1"', shutDownDisk);
      process.kill(init(), 'SIGKILL');
      await running?.boot.exited;
      running = undefined;
      await outside.sh(
        'for cgroup; do find "$cgroup" -mindepth 1 -depth -type d ! -path "$cgroup/init.scope" -delete; done',
        ...cgroups,
      );
      const loopDevices = () => outside.sh('losetup --associated "$1"', join(directory, 'disk.img'));
      await until(`the disk of ${name} is released`, async () => (await loopDevices()) === '');
    },
    async replaceDisk() {
      assert(running === undefined, `host ${name} is off`);
      for (const part of ['bin', 'disk', 'disk.img']) rmSync(join(directory, part), { recursive: true });
      await makeDisk(place, router, options);
    },
    async pause() {
      await setCable('cut');
      writeFileSync(join(unified(), 'cgroup.freeze'), '1');
      return async () => {
        await setCable('plugged');
        writeFileSync(join(unified(), 'cgroup.freeze'), '0');
      };
    },
    async fillDisk() {
      await commands.sh(
        `for size in 268435456 16777216 1048576 65536 4096; do
        while fallocate --offset "$(stat -c %s "$1" || echo 0)" --length $size "$1"; do :; done
      done`,
        '/var/lib/ballast',
      );
      return async () => void (await commands.sh('rm /var/lib/ballast'));
    },
    limitCpu: (cores) => cgroups.forEach((cgroup) => setCpuLimit(cgroup, cores)),
    shiftClock(seconds) {
      assert(options.movableClock === true, `host ${name} has a movable clock`);
      writeFileSync(path('/etc/clock-shift'), BigInt64Array.of(BigInt(seconds)), { flag: 'r+' });
    },
    async changeAddress(next) {
      address = next;
      if (running) await configureLink();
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
