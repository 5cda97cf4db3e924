/**
 * Installs and removes the two systemd units of a machine. `flotilla.service` runs the supervisor, and can be restarted
 * without affecting any pod. `flotilla-shutdown.service` does nothing until systemd stops it at a reboot or power-off,
 * and then stops the pods gracefully. Unlike an inhibitor lock, a unit needs neither D-Bus nor one time limit for the
 * whole machine.
 */
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, rmdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type MachineRecord, type StateDirectory, packageFiles } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { hasSystemd, readProcessCgroup, removeCgroup, systemctl, unitArgument, unitString } from '@flotilla/linux';

export const unitName = 'flotilla.service';
export const unitFile = `/etc/systemd/system/${unitName}`;

const shutdownUnitName = 'flotilla-shutdown.service';
const shutdownUnitFile = `/etc/systemd/system/${shutdownUnitName}`;
/**
 * The path of a systemd drop-in that applies to every scope unit whose name begins with `cri-containerd-`, which means
 * every containerd container.
 */
const containerDropInFile = '/etc/systemd/system/cri-containerd-.scope.d/flotilla-shutdown.conf';

/** Returns true if `flotilla.service` is installed and uses this state directory. */
export function hasUnit({ root }: StateDirectory): boolean {
  return existsSync(unitFile) && readFileSync(unitFile, 'utf8').includes(` --state-dir ${unitArgument(root)}\n`);
}

/**
 * Installs and starts `flotilla-shutdown.service`, if `flotilla.service` is installed. The supervisor calls this at
 * every start, so that the unit always runs the installed version.
 * @throws OperatingError `SYSTEMD_FAILED` if a systemctl command fails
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

/**
 * Stops and removes `flotilla.service` and `flotilla-shutdown.service`. The pods keep running.
 * @throws OperatingError `SYSTEMD_FAILED` if a systemctl command fails
 */
export async function removeUnits(): Promise<void> {
  await systemctl('disable', ...(hasSystemd() ? ['--now'] : []), unitName);
  for (const file of [shutdownUnitFile, containerDropInFile]) rmSync(file, { force: true });
  const dropIns = dirname(containerDropInFile);
  if (existsSync(dropIns) && readdirSync(dropIns).length === 0) rmdirSync(dropIns);
  // The main unit file is removed last, because an interrupted cleanup is only repeated while this file exists.
  rmSync(unitFile);
  if (!hasSystemd()) return;
  await systemctl('daemon-reload');
  // With its unit file removed, the shutdown unit no longer has an ExecStop command, so stopping it does not stop any
  // pod.
  const activeState = await systemctl('show', '--value', '--property=ActiveState', shutdownUnitName);
  if (activeState === 'active') await systemctl('stop', shutdownUnitName);
}

/**
 * Removes the cgroup `system.slice/flotilla-pods`. It is separate from the unit's cgroup so that the pods and their log
 * process survive a restart of Flotilla.
 * @returns false if the cgroup still contains a process
 */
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

/**
 * Returns the text of `flotilla-shutdown.service`. systemd stops units in reverse start order, so every unit listed in
 * `After` is still running while the pods stop.
 */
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
