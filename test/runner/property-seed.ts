/**
 * A preload module for tests that use fast-check. It sets fast-check's seed to the seed of the test run, because
 * fast-check would otherwise derive one from the clock.
 */
import { seed } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';

fc.configureGlobal({ seed });
