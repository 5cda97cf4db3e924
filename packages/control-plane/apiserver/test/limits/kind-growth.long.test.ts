/** Four times the object, at most about four times the work, for each kind that is served. */
// First, so that it counts all that is loaded after it.
import '../support/work.ts';
import { kinds } from '@flotilla/api';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { testGrowth } from '../support/kind-growth.ts';

for (const [kind, sample] of sampledTests(kinds, 24)) testGrowth(kind, sample);
