/**
 * Tests which setup steps the sandbox runtime generates to start a container, for each relevant pod setting. The steps
 * are only inspected here; `../sandbox-runtime.integration.test.ts` runs them against the real kernel.
 */
import { existsSync, lstatSync, readFileSync, readdirSync, readlinkSync, realpathSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { ContainerConfig, Mount, PodSandboxConfig } from '@flotilla/cri';
import { findContainingMount } from '@flotilla/linux';
import { mountCgroups, v1Hierarchies } from '../../dist/sandbox/container/cgroup-files.js';
import { type StartOptions, firstProgram, programForExec } from '../../dist/sandbox/container/container-program.js';
import { type KeptImage, readKeptImage, keepImage, mountImage } from '../../dist/sandbox/container/image-root.js';
import { hasProgram, pathsToCover, pathsWithin } from '../../dist/sandbox/container/machine-files.js';
import { initArguments } from '../../dist/sandbox/init/init.js';
import {
  directoryWith,
  onLinux,
  permissions,
  podRecord,
  readFiles,
  runAs,
  secured,
  withNamespaces,
  pretendAllCapabilities,
} from '../support/fixtures.ts';
import { readProgram } from '../support/init-steps.ts';
import { containerConfig } from '../support/runtime-bench.ts';

process.umask(0o027);
const standardPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const image: KeptImage = { layers: ['/layers/base', '/layers/top'], canOverlay: true, volumes: ['/var/data'] };

interface Settings extends Partial<StartOptions> {
  readonly config?: Partial<ContainerConfig>;
  readonly pod?: Partial<PodSandboxConfig>;
  readonly image?: KeptImage;
  readonly covered?: readonly string[];
  readonly statePaths?: readonly string[];
}

function contextFor(t: Test, { config, pod, image: kept, covered = [], statePaths }: Settings) {
  const directory = directoryWith(t);
  if (kept) keepImage(directory, kept);
  return {
    config: containerConfig(['run'], { args: ['fast'], ...config }),
    directory,
    marker: 'r/c1',
    pod: podRecord(pod),
    covered,
    ...(statePaths && { statePaths }),
  };
}

function start(t: Test, settings: Settings = {}) {
  const context = contextFor(t, settings);
  const program = firstProgram(context, {
    enter: ['ENTER'],
    sharedPids: undefined,
    hasOtherUsers: true,
    controllers: [],
    ...settings,
  });
  return { ...readProgram(program), ...program, place: join(context.directory, 'sandbox') };
}

const variables = (env: NodeJS.ProcessEnv) =>
  Object.entries(env).flatMap(([name, value]) => (/^V\d+$/.test(name) ? [value] : []));
const notMounts =
  /^(?!mount_|make_|restrict|define_|load_filter|\w+_capabilities|set_user|execute|forbid_tracing|report_to|set_hostname)/;
const firstWords = (steps: readonly string[]): string => steps.map((step) => step.replace(/ \/.*/s, '')).join(', ');
const waiter = 'ENTER --no-fork /bin/sh -c SCRIPT flotilla-waiter unshare --mount --propagation=private --uts';

t.test(
  'firstProgram creates each namespace that a container does not share, and joins a shared PID namespace',
  onLinux,
  async (t) => {
    const tty = { config: { tty: true } };
    const cases: readonly (readonly [Settings, string, string])[] = [
      [{}, `nsenter ${waiter} --ipc --cgroup --pid sh -c SCRIPT sh`, 'enter_root, start_session'],
      [
        { pod: { has_several_containers: true } },
        `nsenter ${waiter} --cgroup --pid sh -c SCRIPT sh`,
        'enter_root, start_session',
      ],
      [
        { pod: withNamespaces({ ipc: 'NODE', pid: 'NODE' }) },
        `nsenter ${waiter} --mount-proc --cgroup`,
        'enter_root, start_session',
      ],
      [
        { sharedPids: '/pids' },
        `sh -c SCRIPT /pids nsenter ${waiter} --ipc --cgroup`,
        'join_pids 5, enter_root, continue_in_child',
      ],
      [
        tty,
        `nsenter ${waiter} --ipc --cgroup sh -c SCRIPT sh`,
        'open_terminal, unshare_pids, continue_on_terminal, enter_root',
      ],
      [
        { ...tty, sharedPids: '/pids' },
        `sh -c SCRIPT /pids nsenter ${waiter} --ipc --cgroup`,
        'open_terminal, join_pids 5, enter_root, continue_on_terminal',
      ],
    ];
    for (const [settings, wrappers, steps] of cases) {
      const program = start(t, settings);
      t.strictSame(
        [program.wrappers, firstWords(program.having(notMounts))],
        [`${wrappers} /run/perl`, steps],
        JSON.stringify(settings),
      );
    }
    t.strictSame(start(t).steps.slice(1, 4), ['report_to 3', 'forbid_tracing', 'set_hostname pod']);
  },
);

t.test(
  'the final setup steps of a container load the seccomp filter, set the user and set the capabilities, in that order',
  onLinux,
  async (t) => {
    const [bound, set, filter] = ['bound_capabilities 2818844155', 'set_capabilities 2818844155', 'load_filter'];
    const alone = { hasOtherUsers: false };
    const profile = (type: 'Unconfined' | 'RuntimeDefault') =>
      secured({ seccomp: { profile_type: type, localhost_ref: '' } });
    const cases: readonly (readonly [Settings, readonly string[]])[] = [
      [{ config: profile('RuntimeDefault'), isBuildStep: true }, [filter, bound, 'set_user 0 0 0', set]],
      [
        { config: secured({ ...runAs(7, 8), supplemental_groups: [9, 8], no_new_privs: true }) },
        [filter, bound, 'set_user 7 8 8 9', set, 'forbid_new_privileges'],
      ],
      [{ ...alone, config: profile('Unconfined') }, ['leave_keyring', bound, set]],
      [
        { ...alone, config: secured({ privileged: true }) },
        ['leave_keyring', 'bound_capabilities 2199023255551', 'set_capabilities 2199023255551'],
      ],
      [{ ...alone, config: secured(runAs(7, 0)) }, ['map_user 7 0', filter, bound, set]],
      [{ ...alone, config: secured(runAs(0, 8)) }, ['map_user 0 8', filter, bound, set]],
      [{ ...alone, isBuildStep: true }, [filter, bound, set, 'define_syscalls', 'continue_with_emulated_owners']],
    ];
    for (const [settings, expected] of cases) {
      const { steps } = start(t, settings);
      const last = steps
        .slice(steps.indexOf('start_session') + 1, -1)
        .map((step) =>
          step.replace(/^load_filter [0-9a-f]+$/, filter).replace(/^(define_\w+|continue_with\w+) .*/s, '$1'),
        );
      t.strictSame(last, expected, JSON.stringify(settings));
    }
    t.strictSame(start(t, { config: { linux: { resources: { oom_score_adj: 0 } } } }).having(/oom/), [
      'adjust_oom_score 0',
    ]);
  },
);

t.test(
  "the sandbox runtime passes a container's environment to its setup process under placeholder names, and uses the container's PATH for the command",
  onLinux,
  async (t) => {
    const plain = start(t);
    t.strictSame(variables(plain.launch.env), [
      'FLOTILLA_CONTAINER=r/c1',
      `PATH=${standardPath}:/node`,
      'HOME=/root',
      'HOSTNAME=pod',
    ]);
    t.hasStrict(plain.launch, { cwd: '/', env: { FLOTILLA_CONTAINER: 'r/c1', PATH: standardPath } });
    t.strictSame(
      [plain.steps.at(-1), start(t, { image }).steps.at(-1)],
      [`execute / ${standardPath}:/node run fast`, `execute / ${standardPath} run fast`],
    );
    const envs = [
      ['PATH', '/old'],
      ['PATH', '/own'],
      ['FLOTILLA_CONTAINER', 'forged'],
      ['A', 'b'],
    ].map(([key = '', value = '']) => ({ key, value }));
    const own = start(t, { config: { envs, tty: true, working_dir: '/srv', ...secured(runAs(7, 8)) } });
    t.strictSame(variables(own.launch.env), [
      'FLOTILLA_CONTAINER=r/c1',
      'PATH=/own',
      'TERM=xterm',
      'HOME=/',
      'HOSTNAME=pod',
      'A=b',
    ]);
    t.strictSame(own.having(/ \/srv( |$)/), ['make_directory /srv', 'execute /srv /own run fast']);
    t.strictSame(own.having(/pts\/0|open_terminal/), [
      `open_terminal ${own.place}/root/dev/pts 7`,
      `mount_bind ${own.place}/root/dev/pts/0 /dev/console `,
    ]);
  },
);

t.test(
  "programForExec joins the container's namespaces, with the mount namespace before the others",
  onLinux,
  async (t) => {
    let uid = 0;
    pretendAllCapabilities(t);
    t.intercept(process, 'getuid', { value: () => uid });
    const exec = (settings: Settings, tty: boolean) => {
      const options = { cluster: { pid: 10 } as never, first: 20, hasOtherUsers: settings.hasOtherUsers ?? true };
      const program = programForExec(contextFor(t, settings), { argv: ['ls', '-l'], tty }, options);
      const { wrappers, having, steps } = readProgram(program);
      t.strictSame(
        [wrappers, program.launch.cwd, steps.at(-1)],
        ['/proc/10/root/run/perl', '/', `execute / ${standardPath}:/node ls -l`],
      );
      return [
        ...having(notMounts).map((step) => step.replaceAll('/proc/20/ns/', '')),
        variables(program.launch.env).includes('TERM=xterm'),
      ];
    };
    t.strictSame(exec({}, false), ['join_namespaces mnt uts ipc cgroup net pid', 'continue_in_child', false]);
    t.equal(exec({ config: { tty: true } }, false).at(-1), true);
    uid = 1000;
    t.strictSame(
      exec({ hasOtherUsers: false, config: secured(runAs(7, 8)), pod: withNamespaces({ ipc: 'NODE' }) }, true),
      [
        'join_namespaces /proc/10/ns/user mnt uts cgroup net pid user',
        'open_terminal /dev/pts ',
        'continue_on_terminal',
        true,
      ],
    );
  },
);

t.test(
  "a sandbox container's /dev, /proc and /sys get containerd's mount options and Kubernetes' masked paths",
  onLinux,
  async (t) => {
    const { having } = start(t);
    const devices = ['null', 'zero', 'full', 'random', 'urandom', 'tty'].map(
      (name) => `mount_bind /dev/${name} /dev/${name} ro`,
    );
    t.strictSame(
      having(/^\S+ (\S+ )?\/dev/).filter((step) => !/ \/(proc|sys)\/\w+ ro$/.test(step)),
      [
        'mount_new tmpfs /dev tmpfs nosuid,nodev,strictatime,mode=755,size=64m',
        ...devices,
        ...(existsSync('/proc/kcore') ? ['make_link /dev/core /proc/kcore'] : []),
        'make_link /dev/fd /proc/self/fd',
        'make_link /dev/ptmx pts/ptmx',
        ...['stdin', 'stdout', 'stderr'].map((name, fd) => `make_link /dev/${name} /proc/self/fd/${fd}`),
        'mount_new devpts /dev/pts devpts nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5',
        'mount_new mqueue /dev/mqueue mqueue nosuid,nodev,noexec',
        'mount_new shm /dev/shm tmpfs mode=1777,size=64m,nosuid,nodev,noexec',
      ],
    );
    t.match(start(t, { hasOtherUsers: false }).having(/devpts/), [/mode=0620$/]);
    t.strictSame(start(t, { pod: { has_several_containers: true } }).having(/shm/), [
      'mount_bind /run/ipc/p1.shm /dev/shm ',
    ]);
    const ofHost = ['/dev/mqueue', '/dev/shm']
      .filter((path) => existsSync(path))
      .map((path) => `mount_bind ${realpathSync(path)} ${path} nodev`);
    t.strictSame(
      start(t, { pod: { has_several_containers: true, ...withNamespaces({ ipc: 'NODE' }) } }).having(/shm|mqueue/),
      ofHost,
    );

    const kernel = /mount_sysfs|joined_proc| \/proc proc|\/proc\/(sys|interrupts)( |$)|firmware/;
    const unmasked = ['mount_new proc /proc proc nosuid,nodev,noexec', 'mount_sysfs ro,nosuid,nodev,noexec'];
    const firmware = existsSync('/sys/firmware') ? ['mount_new tmpfs /sys/firmware tmpfs ro'] : [];
    t.strictSame(having(kernel), [
      ...unmasked,
      'make_read_only /proc/sys',
      'mount_bind /dev/null /proc/interrupts ro',
      ...firmware,
    ]);
    t.strictSame(start(t, { config: secured({ unmasked_proc: true }) }).having(kernel), unmasked);
    t.equal(start(t, { sharedPids: '/pids' }).having(kernel)[0], 'mount_joined_proc nosuid,nodev,noexec');
  },
);

t.test(
  "a container's /etc/hostname and /etc/resolv.conf are world-readable files in a private host directory",
  onLinux,
  async (t) => {
    const dns = { servers: ['10.96.0.10'], searches: [], options: [] };
    const { having, place } = start(t, { pod: { dns_config: dns }, config: secured({ readonly_rootfs: true }) });
    t.strictSame(having(/hostname ro|resolv|^restrict root /), [
      `mount_bind ${place}/hostname /etc/hostname ro,nodev`,
      `mount_bind ${place}/resolv.conf /etc/resolv.conf ro,nodev`,
      'restrict root ro',
    ]);
    t.strictSame(readFiles(place), { hostname: 'pod\n', 'resolv.conf': 'nameserver 10.96.0.10\n', 'stage-file': '' });
    t.strictSame([permissions(place), permissions(join(place, 'hostname'))], ['700', '644']);
    t.match(
      start(t, { config: { linux: {} } })
        .having(/etc\/hostname|resolv|^restrict root /)
        .join(),
      /^mount_bind \S+ \/etc\/hostname nodev$/,
    );
  },
);

t.test(
  "a sandbox volume is mounted nodev, with the requested propagation, and with the node's state directories masked",
  onLinux,
  async (t) => {
    const volume = directoryWith(t, { 'state/keys/': '' });
    symlinkSync('state', join(volume, 'link'));
    const mounted = (mount: Partial<Mount>, more: Settings = {}) => {
      const mounts = [
        { container_path: '/data', host_path: volume, readonly: false, ...mount },
        { container_path: '/other', host_path: volume, readonly: true },
      ];
      const { having, wrappers } = start(t, { config: { mounts }, ...more });
      return [
        ...having(/ \/?data\b/).map((step) => step.replace(volume, 'V')),
        /propagation=(\w+)/.exec(wrappers)?.[1],
      ];
    };
    const cases: readonly (readonly [Partial<Mount>, string, string?])[] = [
      [{}, 'V /data nodev 0'],
      [{ flags: ['noexec', 'nosuid'] }, 'V /data nodev,noexec,nosuid 0'],
      [{ readonly: true, propagation: 'PROPAGATION_PRIVATE' }, 'V /data ro,nodev 0'],
      [{ propagation: 'PROPAGATION_HOST_TO_CONTAINER' }, 'V /data nodev 1', 'slave'],
      [{ host_path: join(volume, 'link') }, 'V/state /data nodev 0'],
      [{ host_path: join(volume, 'link'), is_sub_path: true }, 'V/link /data nodev 0'],
      [{ host_path: '/dev/zero' }, '/dev/zero /data  0'],
      [{ host_path: '/dev/shm/gone', is_sub_path: true }, '/dev/shm/gone /data nodev 0'],
    ];
    for (const [mount, step, propagation = 'private'] of cases)
      t.strictSame(mounted(mount), [`mount_bind ${step}`, propagation]);
    const statePaths = ['link', 'state/keys', 'missing', '.'].map((name) => join(volume, name));
    t.equal(mounted({ container_path: 'data' }, { statePaths })[1], 'mount_new tmpfs /data/state tmpfs ro');
    t.strictSame(
      [pathsWithin(volume, [...statePaths, '/usr']), pathsWithin(join(volume, 'state/keys'), statePaths)],
      [['state'], []],
    );
    t.strictSame(mounted({ container_path: 'data', fills_from_image: true }, { image }), [
      'fill_volume V /data',
      'mount_bind V data nodev 0',
      'private',
    ]);
    t.equal(mounted({ fills_from_image: false }, { image }).length, 2);
    t.throws(() => mounted({ host_path: '/missing' }), {
      code: 'INVALID_CONTAINER',
      message: 'the volume at /missing does not exist',
    });
    const both = () => mounted({ propagation: 'PROPAGATION_BIDIRECTIONAL' }, { statePaths });
    if (findContainingMount(volume)?.isShared === true)
      t.strictSame(both(), ['mount_from_machine V /data nodev', 'slave']);
    else
      t.throws(both, {
        code: 'INVALID_CONTAINER',
        message: `${volume} is not on a shared mount: run "mount --make-rshared /"`,
      });
  },
);

t.test(
  "mountImage overlays an image's layers with a writable layer that can be persistent, and copies the layers if overlayfs is unavailable",
  onLinux,
  async (t) => {
    const overlay = 'userxattr,lowerdir=1:0,upperdir=upper,workdir=work';
    const mount = (kept: KeptImage, options?: Parameters<typeof mountImage>[2]) => {
      const directory = directoryWith(t);
      const words = mountImage(directory, kept, options).map((word) =>
        word === directory ? 'D' : String(word).replace(/^[^]*set -e[^]*/, 'SCRIPT'),
      );
      return { directory, words: words.join(' ').replace(/SCRIPT sh \S+/, 'COPY') };
    };
    const { directory, words } = mount(image);
    t.equal(words, `mount_root D ${overlay} sh -c COPY 0 1`);
    t.strictSame(
      [readdirSync(directory), readlinkSync(join(directory, '1')), permissions(join(directory, 'upper'))],
      [['0', '1', 'upper', 'work'], '/layers/top', '755'],
    );
    t.equal(mount({ ...image, canOverlay: false }).words, 'mount_root D  sh -c COPY 0 1');
    t.equal(
      mount({ ...image, layers: [] }, { mayCopy: false }).words,
      'mount_overlay D userxattr,lowerdir=root,upperdir=upper,workdir=work',
    );
    const keptLayer = directoryWith(t, { 'upper/': '' });
    for (let starts = 0; starts < 2; starts++) {
      const kept = mount(image, { keptLayer });
      t.equal(kept.words, `mount_kept_root D ${overlay} ${keptLayer} sh -c COPY 0 1`);
      t.strictSame(
        ['upper', 'work'].map((name) => readlinkSync(join(kept.directory, name))),
        [`${keptLayer}/upper`, `${keptLayer}/work`],
      );
    }
    const roots = [{}, { isBuildStep: true }, { config: { kept_layer: keptLayer } }].map((more) =>
      start(t, { image, ...more }).having(/userxattr|\/var\/data/),
    );
    t.strictSame(
      roots.map(firstWords),
      ['mount_root', 'mount_overlay', 'mount_kept_root'].map((name) => `${name}, make_directory`),
    );
    for (const text of ['null', '{}'])
      t.equal(readKeptImage({ directory: directoryWith(t, { 'image.json': text }) }), undefined);
  },
);

t.test(
  "a container without an image gets the host's programs read-only, and a generated /etc/passwd and /etc/group",
  onLinux,
  async (t) => {
    const volume = directoryWith(t, { file: '' });
    const { having, place } = start(t, { config: secured(runAs(7, 8)), covered: ['/usr/share', '/usr/missing'] });
    const root = join(place, 'root');
    const settings =
      'alternatives fonts ld.so.cache localtime mime.types perl protocols services ssl/certs ssl/openssl.cnf'.split(
        ' ',
      );
    const links = ['/bin', '/sbin', '/lib', '/lib32', '/lib64'].filter((path) => existsSync(path));
    const isLink = (path: string): boolean => lstatSync(path).isSymbolicLink();
    const shown = [
      '/usr',
      '/opt',
      ...settings.map((name) => `/etc/${name}`),
      ...links.filter((path) => !isLink(path)),
    ].filter((path) => existsSync(path));
    t.strictSame(
      having(/^mount_bind (?!.*\/node\/node).* ro,nosuid,nodev$/),
      shown.map((path) => `mount_bind ${realpathSync(path)} ${path} ro,nosuid,nodev`),
    );
    t.strictSame(having(/^mount_root| \/usr\/(share|missing) tmpfs/), [
      `mount_root ${place} `,
      'mount_new tmpfs /usr/share tmpfs ro',
    ]);
    t.strictSame(
      readdirSync(root).map((name) => `/${name}`),
      ['/etc', '/home', '/root', '/run', '/tmp', '/var', ...links.filter(isLink)].sort(),
    );
    t.strictSame(
      [readdirSync(join(root, 'var')), readlinkSync(join(root, 'var/run'))],
      [['lib', 'log', 'run', 'tmp'], '../run'],
    );
    t.strictSame(
      ['tmp', 'var/tmp', 'root'].map((name) => permissions(join(root, name))),
      ['1777', '1777', '700'],
    );
    const [users, groups] = [
      'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/sh\n',
      'root:x:0:\ntty:x:5:\nnogroup:x:65534:\n',
    ];
    const lookups = { 'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files dns\n' };
    t.strictSame(readFiles(join(root, 'etc')), {
      passwd: `${users}user:x:7:8::/:/bin/sh\n`,
      group: `${groups}user:x:8:\n`,
      ...lookups,
    });
    for (const ids of [runAs(0, 5), runAs(65_534, 65_534)])
      t.strictSame(readFiles(join(start(t, { config: secured(ids) }).place, 'root/etc')), {
        passwd: users,
        group: groups,
        ...lookups,
      });

    const sources = {
      '/usr/new/deep/directory': volume,
      '/usr/new/deep/file': join(volume, 'file'),
      '/usr/share': volume,
      '/optional': volume,
    };
    const added = start(t, {
      config: {
        mounts: Object.entries(sources).map(([path, source]) => ({
          container_path: path,
          host_path: source,
          readonly: true,
        })),
      },
    });
    t.strictSame(added.having(/overlay/), ['mount_new overlay /usr overlay ro,nosuid,nodev,lowerdir=root/usr:/usr']);
    t.strictSame(
      [readdirSync(join(added.place, 'root/usr')), readFiles(join(added.place, 'root/usr/new/deep'))],
      [['new'], { file: '' }],
    );
    t.ok(existsSync(join(added.place, 'root/usr/new/deep/directory')));

    const nodes = [
      [join(volume, 'file'), [`mount_bind ${volume}/file /node/node ro,nosuid,nodev`]],
      ['/usr/local/bin/node', []],
    ] as const;
    for (const [value, expected] of nodes) {
      t.intercept(process, 'execPath', { value });
      t.strictSame(start(t).having(/\/node\/node/), expected);
    }
  },
);

t.test(
  'hasProgram finds only host programs that are visible in containers, and pathsToCover picks the private host directories to hide from containers',
  onLinux,
  async (t) => {
    const programs = {
      node: true,
      sh: true,
      '/bin/sh': true,
      '/usr/bin/env': true,
      missing: false,
      'bin/sh': false,
      '/usr/bin': false,
      '/usr/../etc/passwd': false,
      '/proc/self/exe': false,
    };
    for (const [program, expected] of Object.entries(programs)) t.equal(hasProgram(program), expected, program);
    const inside = join('/usr/share', readdirSync('/usr/share')[0] ?? '');
    t.strictSame(
      pathsToCover([inside, '/usr/share', '/usr/share/.', '/usr', '/usr/bin', '/usr/local', '/etc', '/usr/missing']),
      ['/usr/share'],
    );
  },
);

t.test(
  "mountCgroups shows a container's limits in /sys/fs/cgroup, using plain files if the container has no cgroup",
  onLinux,
  async (t) => {
    t.strictSame(
      v1Hierarchies(
        '6:name=systemd:/\n5:devices:/\n4:cpu,cpuacct:/a\n3:net_cls,pids:/\n2:cpuset:/\n1:memory:/\n0::/\n',
      ),
      ['cpu,cpuacct', 'net_cls,pids', 'cpuset', 'memory'],
    );
    t.strictSame([v1Hierarchies('0::/a\n'), v1Hierarchies('2:cpu:/\n1:cpuacct:/')], [[], ['cpu', 'cpuacct']]);
    const mount = (resources: object, own: readonly string[], hierarchies: readonly string[]) => {
      const context = contextFor(t, { config: { linux: { resources } } });
      const top = join(context.directory, 'sandbox/cgroup');
      const steps = mountCgroups(context, own, hierarchies).map((step) =>
        step.join(' ').replace(top, 'FILES').replace('/sys/fs/cgroup', 'TOP').replace('nosuid,nodev,noexec', 'SAFE'),
      );
      const files = (hierarchy = '') =>
        Object.entries(readFiles(join(top, hierarchy)))
          .map(([name, text]) => `${name}=${text}`)
          .join('');
      return { steps, files, top };
    };
    const cpus = /Cpus_allowed_list:\t(.*)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1];
    const limits = { memory_limit_in_bytes: 4096, cpu_quota: 25_000, cpu_period: 50_000, cpu_shares: 2 };
    const v2Files = (cpu: string, memory: string): string =>
      `cgroup.controllers=cpuset cpu memory pids\ncpu.max=${cpu}\ncpuset.cpus.effective=${cpus}\nmemory.high=max\nmemory.max=${memory}\nmemory.swap.max=0\npids.max=max\n`;
    const [covered, own] = [mount(limits, ['pids'], []), mount({}, ['memory'], [])];
    t.strictSame(
      [covered.steps, own.steps.length],
      [['mount_new cgroup TOP cgroup2 ro,SAFE', 'mount_bind FILES TOP ro,SAFE'], 1],
    );
    t.strictSame([covered.files(), own.files()], [v2Files('25000 50000', '4096'), v2Files('max 100000', 'max')]);
    t.strictSame([permissions(own.top), permissions(join(own.top, 'cpu.max'))], ['755', '644']);

    const hierarchies = ['cpu,cpuacct', 'memory', 'cpuset', 'pids'];
    t.strictSame(mount({}, ['cpu'], hierarchies.slice(0, 2)).steps, [
      'mount_new tmpfs TOP tmpfs SAFE,mode=755',
      'mount_new cgroup TOP/cpu,cpuacct cgroup ro,SAFE,cpu,cpuacct',
      'make_link TOP/cpu cpu,cpuacct',
      'make_link TOP/cpuacct cpu,cpuacct',
      'mount_new cgroup TOP/memory cgroup ro,SAFE,memory',
      'mount_bind FILES/memory TOP/memory ro,SAFE',
      'restrict rootTOP ro',
    ]);
    const none = '9223372036854771712';
    for (const [resources, period, quota, shares, bytes] of [
      [limits, 50_000, 25_000, 2, 4096],
      [{}, 100_000, -1, 1024, none],
    ] as const) {
      t.strictSame(['', ...hierarchies].map(mount(resources, [], hierarchies).files), [
        '',
        `cpu.cfs_period_us=${period}\ncpu.cfs_quota_us=${quota}\ncpu.shares=${shares}\n`,
        `memory.limit_in_bytes=${bytes}\nmemory.memsw.limit_in_bytes=${bytes}\nmemory.soft_limit_in_bytes=${none}\n`,
        `cpuset.cpus=${cpus}\n`,
        'pids.max=max\n',
      ]);
    }
  },
);

t.test("initArguments includes only the Perl scripts that a container's setup steps need", onLinux, async (t) => {
  const parts = ['enter_root', 'fill_volume', 'continue_on_terminal', 'execute'];
  const defined = (step: string) =>
    parts.filter((name) => new RegExp(`^sub ${name} `, 'm').test(initArguments([['report_to', 3], [step]])[1] ?? ''));
  t.strictSame(parts.map(defined), [
    ['enter_root', 'execute'],
    ['enter_root', 'fill_volume', 'execute'],
    ['continue_on_terminal', 'execute'],
    ['execute'],
  ]);
});
