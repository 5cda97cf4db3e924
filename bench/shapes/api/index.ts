/** The API server as a target of the benchmark. */
import type { Target } from '../target.ts';
import { populationShape } from './populations.ts';
import { initialEventsShape, listShape } from './reads.ts';
import { type ApiSite, startApiSite } from './site.ts';
import { deleteCollectionShape, largeWriteShape, smallRequestsShape, watchersShape } from './writes.ts';

/** Each family of shapes, with the number of its chances to be drawn. */
const families = [
  [listShape, 7],
  [initialEventsShape, 3],
  [watchersShape, 2],
  [largeWriteShape, 2],
  [smallRequestsShape, 3],
  [deleteCollectionShape, 1],
  [populationShape, 2],
] as const;

export const apiTarget: Target<ApiSite> = {
  generate: (dice) =>
    dice.pick(families.flatMap(([family, chances]) => Array.from({ length: chances }, () => family)))(dice),
  start: startApiSite,
};
