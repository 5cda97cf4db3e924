/** A preload module that gives fast-check the seed of the test run, instead of one derived from the clock. */
import { seed } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';

fc.configureGlobal({ seed });
