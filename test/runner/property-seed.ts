/** Preloaded into each test that uses fast-check, which would otherwise take its seed from the clock. */
import { seed } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';

fc.configureGlobal({ seed });
