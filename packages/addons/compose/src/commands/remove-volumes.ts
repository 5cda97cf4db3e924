/** Removes a project's volumes, and reports those that no replica uses. */
import { type ProjectVolume, listRemovableVolumes, listVolumes, removeVolumes } from '../project/cluster/volumes.ts';
import { isDryRun } from './session/dry-run.ts';
import type { Session } from './session/session.ts';

export const isDangling = ({ anonymous, isInUse }: ProjectVolume): boolean => anonymous !== undefined && !isInUse;

export async function removeAndReport(session: Session, isChosen: (volume: ProjectVolume) => boolean): Promise<void> {
  const removed = await (isDryRun(session) ? listRemovableVolumes : removeVolumes)(session, isChosen);
  for (const { claim } of removed) session.report(` Volume ${claim}  Removed`);
}

export async function reportDanglingVolumes(session: Session): Promise<void> {
  if (isDryRun(session)) return;
  const count = (await listVolumes(session)).filter(isDangling).length;
  if (count === 0) return;
  const subject = count === 1 ? '1 anonymous volume is' : `${count} anonymous volumes are`;
  session.report(`${subject} kept that no service will use again: see \`compose volumes\`, and its flag --prune`);
}
