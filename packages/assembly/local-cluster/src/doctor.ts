/**
 * Implements `flotilla doctor`, which finds out which features this machine supports for a local cluster. Where
 * possible it tries each feature in temporary Linux namespaces, because system settings alone are not conclusive. It
 * makes no lasting changes.
 */
import { readFileSync } from 'node:fs';
import { dialTcp, errorMessageOf, silentLogger, systemClock, timeoutSignal, shellWord } from '@flotilla/base';
import { readRunning, shippedConfig } from '@flotilla/cluster';
import {
  cgroupControllers,
  delegatedCgroup,
  hasSubordinateIds,
  hasSubordinateRanges,
  hasSystemd,
  isInstalled,
  isRootOfMachine,
  missingPackages,
  usermodCommand,
} from '@flotilla/linux';
import { startEgress } from '@flotilla/network';
import { tryUnpacking } from '@flotilla/oci';
import { bareHostname, effectivePort, proxyFor } from '@flotilla/base/http-proxy';
import {
  type OwnedNamespaces,
  type SandboxUnavailable,
  toEgressGateway,
  missingSysctls,
  readSetting,
  tryClusterNamespaces,
} from '@flotilla/runtime';
import { type ClusterConfig, controlPlanePorts } from './config/cluster-config.ts';
import { loadClusterConfig } from './config/load.ts';
import { takenPorts } from './config/ports.ts';
import { type Finding, findingOfLack } from './machine/finding.ts';
import { listedClusters } from './project/project-clusters.ts';
import { enterUserScope, findLogoutProblem, hasOnlyCgroupV2, isInUserManager } from './user/login-session.ts';

export interface Diagnosis {
  readonly runsImages: boolean;
  /** The result of each check, keyed by its subject, with the most important first. */
  readonly findings: Readonly<Record<string, Finding>>;
}

type Environment = Parameters<typeof proxyFor>[1];

export async function diagnoseMachine(env: Environment): Promise<Diagnosis> {
  // Enter a systemd user scope first, as `flotilla up` does, so that the checks run under the same conditions.
  const scope = await enterUserScope(systemClock);
  const logout = await findLogoutProblem();
  const trial = await tryClusterNamespaces();
  const namespaces = trial.works ? trial.namespaces : undefined;
  try {
    const layers = await imageLayers();
    const findings = {
      'user namespaces': trial.works ? { found: 'a trial pod ran' } : withoutSandbox(trial),
      ...(process.platform === 'linux' && {
        tar: layers,
        'subordinate ids': subordinateIds(namespaces),
        cgroups: cgroups(namespaces, scope.type === 'refused' ? scope.reason : undefined),
        ...(logout && { logout: findingOfLack(logout.cause, 'A cluster stops when you log out.', [logout.remedy]) }),
        ...(await networkFindings(namespaces)),
        'ports below 1024': privilegedPorts(),
      }),
      ports: await fixedPorts(),
      proxy: await httpProxy(env),
    };
    return { runsImages: trial.works && !layers.lack, findings };
  } finally {
    await namespaces?.close();
  }
}

/**
 * The supported package managers. Each has its install command, and a map from Debian's package names to its own where
 * they differ.
 */
const installers: Readonly<
  Record<string, { readonly verb: string; readonly names?: Readonly<Record<string, string>> }>
> = {
  'apt-get': { verb: 'install' },
  dnf: { verb: 'install', names: { uidmap: 'shadow-utils', iproute2: 'iproute' } },
  zypper: { verb: 'install', names: { uidmap: 'shadow' } },
  pacman: { verb: '-S', names: { uidmap: 'shadow' } },
  apk: { verb: 'add', names: { uidmap: 'shadow-subids' } },
};

function install(...packages: readonly string[]): string {
  const found = Object.entries(installers).find(([program]) => isInstalled(program));
  if (!found) return `# install ${packages.join(', ')}`;
  const [program, { verb, names }] = found;
  return ['sudo', program, verb, ...packages.map((name) => shellWord(names?.[name] ?? name))].join(' ');
}

/** Returns a shell command that sets a sysctl both immediately and for future boots. */
function setSysctl(assignment: string): string {
  return `sudo sysctl -w ${shellWord(assignment)} | sudo tee -a /etc/sysctl.d/99-flotilla.conf`;
}

const linuxMachines: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: [
    'brew install lima && limactl start    # an Ubuntu VM',
    'npm pack    # in your clone of Flotilla, below your home directory',
    'lima sudo snap install node --classic',
    'lima sudo npm install --global ./flotilla-*.tgz',
    'lima    # a shell in the VM; there: cd && flotilla doctor',
  ],
  win32: ['wsl --install    # then install Node and Flotilla in it'],
};

function withoutSandbox({ reason, remedy }: SandboxUnavailable): Finding {
  const packages = process.platform === 'linux' ? missingPackages() : [];
  const commands = linuxMachines[process.platform] ?? [
    ...(packages.length > 0 ? [install(...packages)] : []),
    ...missingSysctls(readSetting).map(setSysctl),
  ];
  const cost =
    "Images do not run. Pods with `image: none` are plain processes that share this machine's ports and files.";
  return findingOfLack(reason, cost, commands.length > 0 ? commands : [`# ${remedy}`.replace(/^# run: /, '')]);
}

async function imageLayers(): Promise<Finding> {
  const problem = await tryUnpacking();
  if (problem === undefined) return { found: 'a trial layer was unpacked' };
  return findingOfLack(problem, 'Images do not run, because their layers need GNU tar.', [install('tar')]);
}

function subordinateIds(namespaces: OwnedNamespaces | undefined): Finding {
  if (isRootOfMachine()) return { found: 'root needs none' };
  if (hasSubordinateIds()) return { found: 'they are mapped' };
  const cost =
    "Images that switch to another user, as nginx's and PostgreSQL's do, fail unless the pod sets runAsUser.";
  const range = hasSubordinateRanges() ? [] : [usermodCommand()];
  if (!isInstalled('newuidmap'))
    return findingOfLack('newuidmap is not installed', cost, [install('uidmap'), ...range]);
  if (range.length > 0) return findingOfLack('you have no range in /etc/subuid and /etc/subgid', cost, range);
  if (!namespaces) return { found: 'configured, but not tried' };
  return findingOfLack('newuidmap does not map them', cost, [
    'ls -l $(command -v newuidmap newgidmap)    # they must be setuid root, or have capabilities',
  ]);
}

/**
 * Checks whether the cpu, memory and pids cgroup controllers are delegated to the user.
 * @param scopeRefusal the reason why the user's systemd did not create a scope for this process
 */
function cgroups(namespaces: OwnedNamespaces | undefined, scopeRefusal: string | undefined): Finding {
  const cgroup = namespaces?.cgroup ?? delegatedCgroup();
  const missing = ['cpu', 'memory', 'pids'].filter((one) => !cgroupControllers(cgroup).includes(one));
  if (missing.length === 0) return { found: 'cpu, memory and pids are delegated' };
  const polled = missing.filter((one) => one !== 'cpu');
  const cost = [
    ...(missing.includes('cpu') ? ['CPU limits are not enforced.'] : []),
    ...(polled.length > 0 ? [`Limits on ${polled.join(' and ')} are polled, so a pod can exceed them briefly.`] : []),
  ].join(' ');
  const why = scopeRefusal === undefined ? '' : ` (your systemd gave no scope: ${scopeRefusal})`;
  const found = `not delegated to you: ${missing.join(', ')}${why}`;
  if (!hasSystemd())
    return findingOfLack(found, cost, [
      'sudo flotilla up    # without systemd only root has them; a container needs --privileged',
    ]);
  return findingOfLack(found, cost, delegationRemedy(missing));
}

function delegationRemedy(missing: readonly string[]): readonly string[] {
  if (!hasOnlyCgroupV2())
    return ['sudo flotilla up    # this machine mounts cgroup v1, which systemd delegates to no user'];
  const offered = readFileSync('/sys/fs/cgroup/cgroup.controllers', 'utf8').split(/\s+/);
  const absent = missing.filter((controller) => !offered.includes(controller));
  if (absent.length > 0)
    return [
      `# not even root has ${absent.join(', ')}: look at the kernel's command line, or at the container's options`,
    ];
  if (!isInUserManager())
    return [
      ...(isInstalled('apt-get') ? [install('dbus-user-session')] : []),
      '# log out, and log in as yourself without su or sudo, so that systemd and D-Bus run for you',
      'systemctl status user@$(id -u)    # if that does not help, this says why',
    ];
  const dropIns = '/etc/systemd/system/user@.service.d';
  return [
    `sudo mkdir -p ${shellWord(dropIns)}`,
    `printf '[Service]\\nDelegate=cpu memory pids\\n' | sudo tee ${dropIns}/delegate.conf    # then reboot`,
  ];
}

const untried: Finding = { found: 'installed, but not tried' };

async function networkFindings(namespaces: OwnedNamespaces | undefined): Promise<Record<string, Finding>> {
  const nft = await nftables(namespaces);
  // Try egress only if nftables works. Egress needs nftables rules, so otherwise the failure would be wrongly blamed on
  // slirp4netns.
  return { nft, slirp4netns: await slirp4netns(nft.lack ? undefined : namespaces) };
}

async function nftables(namespaces: OwnedNamespaces | undefined): Promise<Finding> {
  const cost =
    'Pods reach nothing outside the cluster, pods with a NetworkPolicy do not start, and Services are slower.';
  if (!isInstalled('nft')) return findingOfLack('not installed', cost, [install('nftables')]);
  if (!namespaces) return untried;
  try {
    await namespaces.run('nft "add table ip trial; add chain ip trial nat { type nat hook output priority 0; }"', []);
    return { found: 'rules can be loaded' };
  } catch (error) {
    return findingOfLack(errorMessageOf(error), cost, ['sudo modprobe -a nf_tables nft_chain_nat']);
  }
}

async function slirp4netns(namespaces: OwnedNamespaces | undefined): Promise<Finding> {
  const cost = "Egress goes through a built-in proxy, so pods can't ping hosts outside the cluster.";
  if (!isInstalled('slirp4netns')) return findingOfLack('not installed', cost, [install('slirp4netns')]);
  if (!namespaces) return untried;
  try {
    const running = await startEgress({
      gateway: toEgressGateway(namespaces),
      clusterRanges: [],
      candidates: ['slirp4netns'],
      clock: systemClock,
      logger: silentLogger,
    });
    await running.close();
    return { found: 'it starts' };
  } catch (error) {
    const remedy = 'sudo modprobe tun; sudo chmod 666 /dev/net/tun';
    return findingOfLack(`it does not start (${errorMessageOf(error)})`, cost, [remedy]);
  }
}

function privilegedPorts(): Finding {
  const first = isRootOfMachine() ? 0 : Number(readSetting('net/ipv4/ip_unprivileged_port_start') ?? 1024);
  if (first <= 80) return { found: 'you may listen on 80 and 443' };
  const cost = 'Load balancers and Ingresses add 8000 to such a port: 80 becomes 8080.';
  return findingOfLack(`only root may listen below ${first}`, cost, [
    setSysctl('net.ipv4.ip_unprivileged_port_start=80'),
  ]);
}

async function fixedPorts(): Promise<Finding> {
  const portsOf = (config: ClusterConfig): readonly number[] => controlPlanePorts(config).map(({ port }) => port);
  const running = listedClusters().flatMap((state) => readRunning(state.running)?.config ?? []);
  const own = new Set((running as ClusterConfig[]).flatMap(portsOf));
  const wanted = portsOf(loadClusterConfig(shippedConfig('local')));
  const taken = await takenPorts(wanted.filter((port) => !own.has(port)));
  const owner = wanted.some((port) => own.has(port)) ? 'used by your running cluster' : 'free';
  if (taken.length === 0) return { found: `those of \`--config local\` are ${owner}` };
  const cost = '`up --config local` does not start. A plain `up` picks free ports.';
  // Suggest `ss` on Linux, because a minimal installation has no `lsof`.
  const commandWords =
    process.platform === 'linux'
      ? `ss -ltnp '${taken.map((port) => `sport = ${port}`).join(' or ')}'`
      : `lsof -nP -sTCP:LISTEN -iTCP:${taken.join()}`;
  return findingOfLack(`in use: ${taken.join(', ')}`, cost, [`sudo ${commandWords}    # shows what to stop`]);
}

const proxyTimeoutMs = 5_000;

/**
 * Checks the HTTP proxy settings in the environment. The finding never includes the proxy's full URL, which may contain
 * a password.
 */
async function httpProxy(env: Environment): Promise<Finding> {
  try {
    const proxy = proxyFor(new URL('https://registry-1.docker.io'), env);
    if (proxy)
      (
        await dialTcp(
          { host: bareHostname(proxy), port: effectivePort(proxy) },
          { signal: timeoutSignal(proxyTimeoutMs) },
        )
      ).destroy();
    if (!proxyFor(new URL('http://web.localhost'), env))
      return { found: proxy ? `images are pulled through ${proxy.host}` : 'none is used' };
  } catch (error) {
    return findingOfLack(errorMessageOf(error), "Images can't be pulled.", [
      'export HTTPS_PROXY=http://HOST:PORT    # or: unset HTTPS_PROXY https_proxy',
    ]);
  }
  const exceptions = '"${no_proxy:-$NO_PROXY},localhost,.localhost,127.0.0.0/8"';
  return findingOfLack(
    'NO_PROXY does not cover this machine',
    "curl sends requests for the cluster's URLs to the proxy.",
    [`no_proxy=${exceptions}; export no_proxy NO_PROXY="$no_proxy"`],
  );
}
