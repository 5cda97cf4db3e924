/**
 * The two systemd units of a machine. `flotilla.service` runs the supervisor, and can be restarted without touching a pod.
 * `flotilla-shutdown.service` runs nothing until systemd stops it at a reboot or a power-off, and then stops the pods.
 * docs/decisions/stopped-pods-start-again.md says why it is not an inhibitor lock.
 */
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, rmdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type MachineRecord, type StateDirectory, packageFiles, replaceFile } from '@flotilla/cluster';
import { hasSystemd, readProcessCgroup, removeCgroup, systemctl, unitArgument, unitString } from '@flotilla/linux';

export const unitName = 'flotilla.service';
export const unitFile = `/etc/systemd/system/${unitName}`;

const shutdownUnitName = 'flotilla-shutdown.service';
const shutdownUnitFile = `/etc/systemd/system/${shutdownUnitName}`;
/** This drop-in applies to every unit whose name begins with `cri-containerd-`. */
const containerDropInFile = '/etc/systemd/system/cri-containerd-.scope.d/flotilla-shutdown.conf';

/** Whether `flotilla.service` is installed, and runs this state directory. */
export function hasUnit({ root }: StateDirectory): boolean {
  return existsSync(unitFile) && readFileSync(unitFile, 'utf8').includes(` --state-dir ${unitArgument(root)}\n`);
}

/**
 * Installs and starts the shutdown unit beside an installed `flotilla.service`. The supervisor calls this at each start, so
 * a machine that was set up by an older version gets the unit with its upgrade.
 * @throws OperatingError `SYSTEMD_FAILED`
 */
export async function startShutdownUnit(state: StateDirectory, { runtime }: MachineRecord): Promise<void> {
  if (!hasSystemd() || !hasUnit(state)) return;
  const files = new Map([[shutdownUnitFile, shutdownUnitText(state)]]);
  if (runtime.type === 'containerd') files.set(containerDropInFile, containerDropInText);
  const outdated = [...files].filter(([file, text]) => !existsSync(file) || readFileSync(file, 'utf8') !== text);
  for (const [file, text] of outdated) {
    mkdirSync(dirname(file), { recursive: true });
    replaceFile(file, text, { mode: 0o644, flush: true });
  }
  if (outdated.length > 0) await systemctl('daemon-reload');
  await systemctl('start', '--no-block', shutdownUnitName);
}

/** Stops and removes both units. The pods keep running. @throws OperatingError `SYSTEMD_FAILED` */
export async function removeUnits(): Promise<void> {
  await systemctl('disable', ...(hasSystemd() ? ['--now'] : []), unitName);
  for (const file of [shutdownUnitFile, containerDropInFile]) rmSync(file, { force: true });
  const dropIns = dirname(containerDropInFile);
  if (existsSync(dropIns) && readdirSync(dropIns).length === 0) rmdirSync(dropIns);
  // This file goes last: as long as it exists, a repeated command removes the others.
  rmSync(unitFile);
  if (!hasSystemd()) return;
  await systemctl('daemon-reload');
  // Without its file the shutdown unit has no ExecStop any more, so stopping it stops no pod.
  const activeState = await systemctl('show', '--value', '--property=ActiveState', shutdownUnitName);
  if (activeState === 'active') await systemctl('stop', shutdownUnitName);
}

/** Removes the cgroup beside the unit's, in which the pods and their log process outlive a restart. @returns false while it has a process */
export function removePodsCgroup(): boolean {
  const hierarchies = readProcessCgroup('self');
  return removeCgroup(hierarchies.map((one) => ({ ...one, path: join(one.mountPoint, 'system.slice/flotilla-pods') })));
}

function commandLine(command: string, { root }: StateDirectory): string {
  return `${unitString(process.execPath)} ${unitArgument(packageFiles.command)} ${command} --state-dir ${unitArgument(root)}`;
}

export function unitText(state: StateDirectory): string {
  return `# Written by \`flotilla init\` or \`flotilla join\`. Change it with \`systemctl edit flotilla\`.
[Unit]
Description=Flotilla
Wants=network-online.target
After=network-online.target containerd.service
RequiresMountsFor=${unitString(state.root)}
StartLimitIntervalSec=0

[Service]
Type=exec
SyslogIdentifier=flotilla
EnvironmentFile=-/etc/default/flotilla
ExecStart=${commandLine('resume', state)}
Restart=always
RestartSec=1
# The supervisor stops its own processes in order. Pods are in a cgroup beside the unit's, and keep running.
KillMode=mixed
Delegate=yes
TasksMax=infinity
LimitNOFILE=1048576

[Install]
WantedBy=multi-user.target
`;
}

/** systemd stops units in the reverse order of `After`, so all that is named there still works while the pods stop. */
function shutdownUnitText(state: StateDirectory): string {
  return `# Written by ${unitName} at each start. Change it with \`systemctl edit flotilla-shutdown\`.
[Unit]
Description=Graceful stop of Flotilla's pods at shutdown
After=${unitName} containerd.service dbus.service network-online.target nss-lookup.target remote-fs.target
RequiresMountsFor=${unitString(state.root)}
# Only a shutdown may stop this unit. \`flotilla stop-pods\` stops the pods at any other time.
RefuseManualStop=yes

[Service]
Type=oneshot
RemainAfterExit=yes
SyslogIdentifier=flotilla-shutdown
EnvironmentFile=-/etc/default/flotilla
ExecStop=${commandLine('stop-pods', state)}
# The command waits for each pod at most for the pod's grace period.
TimeoutStopSec=infinity
LimitNOFILE=1048576
`;
}

const containerDropInText = `# Written by ${unitName}. With the systemd cgroup driver each container is a scope, which
# systemd would stop at the beginning of a shutdown, without the preStop hook and the pod's grace period.
[Unit]
Before=${shutdownUnitName}
`;
