/**
 * Formats the output of `flotilla status` for a multi-machine cluster. Problems are printed first, followed by tables.
 */
import { faultTolerance } from '@flotilla/machines';
import type { ClusterStatus } from '@flotilla/machines/maintenance';
import { textTable } from '@flotilla/base';
import { timeText } from '../terminal/units.ts';
import { electionTable } from '../view/elections.ts';
import { renderFindings } from '../view/findings.ts';
import { processTable } from '../view/render.ts';

export function renderMachines({
  findings,
  members,
  elections,
  nodes,
  lastBackupMs,
  processes,
}: ClusterStatus): string {
  const time = (ms: number | undefined): string => (ms === undefined ? '-' : timeText(ms));
  const table = (heading: readonly string[], rows: readonly (readonly string[])[]): string =>
    rows.length === 0 ? '' : textTable([heading, ...rows]);
  const backup = lastBackupMs === undefined ? 'none; see `flotilla backup --help`' : timeText(lastBackupMs);
  const tolerance = members.some(({ state }) => state === 'down')
    ? `With all servers up, ${faultTolerance(members)}`
    : faultTolerance(members).replace(/^the/, 'The');
  const sections = [
    renderFindings(findings),
    table(
      ['MEMBER', 'ADDRESS', 'ROLE', 'STATE', 'LAG'],
      members.map(({ name, address, isLearner, state, lag }) => [
        name,
        address,
        isLearner ? 'learner' : 'voter',
        state,
        state === 'down' ? '-' : String(lag),
      ]),
    ),
    electionTable(elections),
    table(
      ['NODE', 'ADDRESS', 'ROLE', 'STATE', 'VERSION', 'CERTIFICATES EXPIRE', 'LAST SNAPSHOT'],
      nodes.map(({ name, address, role, isReady, version, certificatesExpireMs, lastSnapshotMs }) => [
        name,
        address,
        role,
        isReady ? 'Ready' : 'NotReady',
        version,
        time(certificatesExpireMs).slice(0, 10),
        time(lastSnapshotMs),
      ]),
    ),
    processTable(processes.map((one) => ({ ...one, name: one.component }))),
    members.length === 0 || nodes.length === 0 ? '' : `${tolerance}.\nLast backup: ${backup}`,
  ];
  return sections.filter((section) => section !== '').join('\n\n');
}
