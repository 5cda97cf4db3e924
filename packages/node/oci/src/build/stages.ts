/**
 * Executes the stages of a Dockerfile. A stage is built only when the target or another stage needs it, so unused
 * stages are skipped.
 */
import { OperatingError, assert, atIterationEnd, errorMessageOf } from '@flotilla/base';
import { formatPlatform } from '../format/manifest.ts';
import { type Dockerfile, type Instruction, type StageSource, failureAt } from './dockerfile/parser.ts';
import { expandWord, instructionError } from './dockerfile/words.ts';
import { configInstructions, declaredArgs, parseTrigger } from './instructions/config.ts';
import { planCopy, planWorkdir } from './instructions/copy.ts';
import { planRun } from './instructions/run.ts';
import type { Build, LayerStep, Scope } from './instructions/scope.ts';
import { type StepProgress, shortenInstruction } from './progress.ts';
import { type StepResult, hashCacheKey } from './stage/cache.ts';
import { type Stage, newStage, stageVariables } from './stage/stage.ts';

export interface StagesOptions extends Omit<Build, 'argValue'> {
  readonly dockerfile: Dockerfile;
  readonly noCache: boolean;
  findImage(name: string): Promise<Stage>;
  beginStep(title: string): StepProgress;
}

const layerInstructions: Readonly<Record<string, (scope: Scope) => Promise<LayerStep> | LayerStep>> = {
  ADD: planCopy,
  COPY: planCopy,
  RUN: planRun,
  WORKDIR: planWorkdir,
};

const inputsPerCheckpoint = 64;

/**
 * Builds the target stage and all stages that it depends on.
 * @throws OperatingError `BUILD_FAILED` if an instruction fails
 */
export async function buildStage(target: StageSource, options: StagesOptions): Promise<Stage> {
  const { dockerfile, givenArgs, findImage } = options;
  const { stages } = dockerfile;
  const globals = await globalArgs(options);
  const argValue: Build['argValue'] = (name, byDefault) => givenArgs.get(name) ?? byDefault ?? globals.get(name);
  const build = { ...options, argValue };
  /**
   * The stages built so far, keyed by their parsed source or by an image's name. The value is undefined while a stage
   * is being built, which detects circular dependencies.
   */
  const built = new Map<StageSource | string, Stage | undefined>();

  const need = async (source: StageSource | string): Promise<Stage> => {
    if (built.has(source) && !built.get(source)) throw instructionError('circular dependency between stages');
    const known = built.get(source);
    if (known) return known;
    built.set(source, undefined);
    const stage = await (typeof source === 'string' ? findImage(source) : execute(source));
    built.set(source, stage);
    return stage;
  };

  const stageNamed = (name: string): Promise<Stage> => {
    const source = /^\d+$/.test(name) ? stages[Number(name)] : stages.find((one) => one.name === name.toLowerCase());
    return need(source ?? name);
  };

  const begin = async (source: StageSource): Promise<{ stage: Stage; triggers: readonly Instruction[] }> => {
    const { from } = source;
    const expand = (word: string): string => expandWord(word, { variables: globals, escape: from.escape });
    for (const [, platform] of from.flags) checkPlatform(expand(platform), options);
    const name = expand(source.base);
    const earlier = stages.slice(0, stages.indexOf(source)).find((one) => one.name === name.toLowerCase());
    const stage = newStage(name === 'scratch' ? { config: { WorkingDir: '/' } } : await need(earlier ?? name));
    const { OnBuild: texts = [], ...config } = stage.config;
    stage.config = config;
    return { stage, triggers: texts.flatMap((text) => parseTrigger(text, `${from.location} (ONBUILD)`)) };
  };

  const execute = async (source: StageSource): Promise<Stage> => {
    const { stage, triggers } = await located(source.from, options, () => begin(source));
    const instructions = [...triggers, ...source.instructions];
    const steps = instructions.filter(({ keyword }) => keyword in layerInstructions);
    const label = stages.length === 1 ? '' : `${source.name ?? `stage-${stages.indexOf(source)}`} `;
    for (const instruction of instructions) {
      const title = `[${label}${steps.indexOf(instruction) + 1}/${steps.length}] ${instruction.source}`;
      const scope = scopeOf({ build, stage, instruction, stageNamed });
      await located(instruction, options, () => apply(scope, title, options));
    }
    return stage;
  };

  return need(target);
}

function scopeOf(parts: Omit<Scope, 'expand' | 'flags'>): Scope {
  const { escape, flags } = parts.instruction;
  const variables = stageVariables(parts.stage);
  const expand = (word: string): string => expandWord(word, { variables, escape });
  return { ...parts, expand, flags: (name) => flags.filter(([one]) => one === name).map(([, value]) => expand(value)) };
}

async function apply(scope: Scope, title: string, options: StagesOptions): Promise<void> {
  const { stage, instruction } = scope;
  const step = await layerInstructions[instruction.keyword]?.(scope);
  const result = step && (await findOrMake(step, { stage, title }, options));
  if (result?.layer) [stage.layers, stage.created] = [[...stage.layers, result.layer], result.created];
  if (!step) {
    const change = configInstructions[instruction.keyword];
    assert(change !== undefined, 'the parser accepts only known instructions');
    stage.config = { ...stage.config, ...change(scope) };
  }
  const entry = {
    created: stage.created,
    created_by: instruction.source,
    ...(!result?.layer && { empty_layer: true }),
  };
  stage.history = [...stage.history, entry];
}

async function findOrMake(
  step: LayerStep,
  { stage, title }: { readonly stage: Stage; readonly title: string },
  options: StagesOptions,
): Promise<StepResult> {
  const { cache, clock, signal } = options;
  const progress = options.beginStep(title);
  const inputs = [];
  for (const input of step.inputs) if (inputs.push(input) % inputsPerCheckpoint === 0) await checkpoint(signal);
  const key = hashCacheKey([stage.layers.map(({ digest }) => digest), hashCacheKey(inputs)]);
  const known = options.noCache ? undefined : await cache.find(key);
  if (known) {
    progress.cached();
    return known;
  }
  async function* untilAborted(): AsyncGenerator<Buffer> {
    for await (const chunk of step.make(progress.log)) {
      signal.throwIfAborted();
      progress.count(chunk.length);
      yield chunk;
    }
  }
  const result = { layer: await cache.writeLayer(untilAborted()), created: new Date(clock.wallMs()).toISOString() };
  await cache.record(key, result);
  progress.done();
  return result;
}

/**
 * Yields to the event loop, and throws if the build was aborted. Reading the build context and expanding Dockerfile
 * variables are synchronous, so a signal handler could not run without this pause.
 */
async function checkpoint(signal: AbortSignal): Promise<void> {
  await new Promise<void>(atIterationEnd);
  signal.throwIfAborted();
}

/** Runs `work`, and adds the instruction's location and text to the message of any expected error that it throws. */
async function located<T>(instruction: Instruction, { signal }: StagesOptions, work: () => Promise<T> | T): Promise<T> {
  try {
    await checkpoint(signal);
    return await work();
  } catch (error) {
    const isExpected = error instanceof OperatingError || (error instanceof Error && 'syscall' in error);
    if (error instanceof OperatingError && error.code === 'BUILD_FAILED') throw error;
    if (!isExpected && !signal.aborted) throw error;
    const reason = signal.aborted ? 'interrupted' : errorMessageOf(error);
    throw failureAt(instruction.location, `${shortenInstruction(instruction.source)}: ${reason}`, error);
  }
}

/**
 * Returns the global build arguments: the predefined platform arguments, and the ARGs declared before the first FROM.
 */
async function globalArgs(options: StagesOptions): Promise<ReadonlyMap<string, string>> {
  const { platform, givenArgs, dockerfile } = options;
  const { os: OS, architecture: ARCH, variant: VARIANT = '' } = platform;
  const values = Object.entries({ PLATFORM: formatPlatform(platform), OS, ARCH, VARIANT });
  const variables = new Map(
    ['BUILD', 'TARGET'].flatMap((side) => values.map(([name, value]) => [side + name, value] as const)),
  );
  for (const instruction of dockerfile.globals) {
    const expand = (word: string): string => expandWord(word, { variables, escape: instruction.escape });
    for (const [name, byDefault] of await located(instruction, options, () => declaredArgs(instruction, expand))) {
      const value = givenArgs.get(name) ?? byDefault;
      if (value !== undefined) variables.set(name, value);
    }
  }
  return variables;
}

/**
 * Checks that the requested platform is this machine's.
 * @throws OperatingError `INSTRUCTION_FAILED` if it is another platform
 */
export function checkPlatform(wanted: string, { platform }: Pick<Build, 'platform'>): void {
  const own = formatPlatform(platform);
  const normalized = wanted
    .replace('x86_64', 'amd64')
    .replace('aarch64', 'arm64')
    .replace(/(?<=amd64)\/v1$|(?<=arm64)\/v8$/, '');
  if (![own, platform.os, platform.architecture].includes(normalized))
    throw instructionError(`the platform ${wanted} is not supported: this machine builds for ${own}`);
}
