/** Formats the state of a claim, for `flotilla volume list` and the dashboard. */
import type { ClaimPlace } from '@flotilla/api';
import { sizeText } from '@flotilla/base';
import type { ClaimInfo } from '@flotilla/volumes';
import { timeText } from './units.ts';

export function describeClaim(claim: ClaimInfo): ClaimPlace {
  const { node, state, heldFor, awaitsData, usedBytes, lastBackupMs, problem } = claim;
  return {
    node,
    state: heldFor === undefined ? `${state}${awaitsData ? ', awaits its data' : ''}` : `${state}, held for ${heldFor}`,
    used: usedBytes === undefined ? undefined : sizeText(usedBytes),
    lastBackup: lastBackupMs === undefined ? 'never' : timeText(lastBackupMs),
    problem,
  };
}
