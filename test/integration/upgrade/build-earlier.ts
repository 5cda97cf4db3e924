/** Builds the commits that the upgrade tests start from. The tests themselves have no network to install libraries. */
import { buildCommit, formatCommits, historyMissing } from './builds.ts';

if (!historyMissing()) for (const commit of formatCommits) buildCommit(commit);
