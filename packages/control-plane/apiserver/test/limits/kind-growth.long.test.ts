/**
 * Tests, for every served kind, that the API server's work grows linearly with object size: an object four times as
 * large may take at most about four times the work.
 */
// This import comes first so that its execution counters, which measure the work that code does, cover every module
// that is loaded after it.
import '../support/work.ts';
import { kinds } from '@flotilla/api';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { testGrowth } from '../support/kind-growth.ts';

for (const [kind, sample] of sampledTests(kinds, 24)) testGrowth(kind, sample);
