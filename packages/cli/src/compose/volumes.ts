/** Implements `flotilla compose volumes`, and the note about dangling volumes that other compose commands print. */
import { toObjectName } from '@flotilla/compose';
import { type ProjectVolume, listVolumes, readState } from '@flotilla/compose/project';
import { textTable } from '@flotilla/base';
import { formatRows } from '../terminal/row-format.ts';
import type { Session } from '@flotilla/compose/commands/session/session';
import { isDangling, removeAndReport } from '@flotilla/compose/commands/remove-volumes';

export interface VolumesFlags {
  readonly quiet?: boolean;
  readonly prune?: boolean;
  readonly format: string;
}

export async function volumes(session: Session, flags: VolumesFlags): Promise<void> {
  const { services } = session;
  const state = await readState(session);
  const mounts = services.flatMap((name) => state.get(name)?.object.spec.task.mounts ?? []);
  const isChosen = ({ claim, anonymous }: ProjectVolume): boolean =>
    services.length === 0 ||
    mounts.some(({ source }) => source === claim) ||
    services.some((name) => toObjectName(name) === anonymous?.service);
  if (flags.prune) return removeAndReport(session, (volume) => isChosen(volume) && isDangling(volume));
  const all = (await listVolumes(session)).filter(isChosen);
  if (flags.quiet) return all.forEach(({ claim }) => session.print(claim));
  const rows = all.map((volume) => {
    const { claim, anonymous, isInUse, createdAt } = volume;
    const status = isInUse ? 'in use' : isDangling(volume) ? 'dangling' : 'unused';
    return [claim, anonymous ? `${anonymous.service}:${anonymous.target}` : '', status, createdAt];
  });
  const records = rows.map(([Name, Mount, Status, CreatedAt]) => ({ Name, Mount, Status, CreatedAt }));
  if (flags.format !== 'table') return formatRows(records, flags.format, []).forEach(session.print);
  session.print(textTable([['CLAIM', 'ANONYMOUS VOLUME OF', 'STATUS', 'CREATED'], ...rows]));
}
