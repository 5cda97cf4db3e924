/** The store as a target of the benchmark. */
import type { Target } from '../target.ts';
import {
  compareShape,
  deleteShape,
  maintenanceShape,
  nestedTxnShape,
  putShape,
  rangeShape,
  unreadRangesShape,
} from './key-values.ts';
import { attachedKeysShape, connectionsShape, contendersShape, manyLeasesShape, usersShape } from './populations.ts';
import { type StoreSite, startStoreSite } from './site.ts';
import { manyEventsShape, manyWatchersShape } from './watchers.ts';

/** Each family of shapes, with the number of its chances to be drawn. */
const families = [
  [rangeShape, 20],
  [unreadRangesShape, 3],
  [compareShape, 3],
  [maintenanceShape, 3],
  [deleteShape, 2],
  [putShape, 1],
  [nestedTxnShape, 1],
  [manyWatchersShape, 3],
  [manyEventsShape, 3],
  [manyLeasesShape, 1],
  [attachedKeysShape, 1],
  [connectionsShape, 1],
  [contendersShape, 1],
  [usersShape, 1],
] as const;

export const storeTarget: Target<StoreSite> = {
  generate: (dice) =>
    dice.pick(families.flatMap(([family, chances]) => Array.from({ length: chances }, () => family)))(dice),
  start: startStoreSite,
};
