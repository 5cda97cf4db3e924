/**
 * The entry point of the image builder, which builds images from Dockerfiles. The caller provides the sandbox in which
 * RUN instructions execute.
 */
export { type BuildRequest, type BuiltImage, build } from './builder.ts';
export type { RunStep, StepMount, StepRunner } from './instructions/step-runner.ts';
export { pruneBuildCache } from './stage/cache.ts';
export { parseIgnoreRules } from './files/patterns.ts';
