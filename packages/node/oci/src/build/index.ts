/** Builds images from Dockerfiles. The sandbox for RUN is handed in. */
export { type BuildRequest, type BuiltImage, build } from './builder.ts';
export type { RunStep, StepMount, StepRunner } from './instructions/step-runner.ts';
export { pruneBuildCache } from './stage/cache.ts';
export { parseIgnoreRules } from './files/patterns.ts';
