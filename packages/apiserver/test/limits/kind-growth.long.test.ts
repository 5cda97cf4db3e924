/** Four times the object, at most about four times the work, for each kind that is served. */
// First, so that it counts all that is loaded after it.
import '../support/work.ts';
import { kinds } from '@flotilla/api';
import { testGrowth } from '../support/kind-growth.ts';

testGrowth(kinds);
