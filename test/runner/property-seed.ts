/**
 * `run.ts` loads this before a test that uses fast-check, which would take its seed from the clock. So one commit gets the same cases in
 * every run. `SEED` draws others.
 */
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['SEED'] ?? 1) });
