/** Defines the context in which a Dockerfile instruction executes, and parsers for the values of instruction flags. */
import type { Clock } from '@flotilla/base';
import type { Platform } from '../../format/manifest.ts';
import type { Unpacker } from '../../layers/unpacking.ts';
import type { Instruction } from '../dockerfile/parser.ts';
import { instructionError } from '../dockerfile/words.ts';
import type { FileNode } from '../files/tree.ts';
import type { BuildCache } from '../stage/cache.ts';
import type { Stage } from '../stage/stage.ts';
import type { StepRunner } from './step-runner.ts';

/** The state and options that all instructions of one build share. */
export interface Build {
  readonly cache: BuildCache;
  readonly context: FileNode;
  readonly platform: Platform;
  readonly secrets: ReadonlyMap<string, Uint8Array>;
  /** The build arguments that the user passed (`--build-arg`). */
  readonly givenArgs: ReadonlyMap<string, string>;
  readonly network: 'default' | 'none';
  /**
   * Returns the value of an ARG: the one that the user passed, or else the ARG's default, or else the value of the
   * global ARG of that name.
   */
  argValue(name: string, byDefault: string | undefined): string | undefined;
  /** Opens the sandbox when it is first needed. */
  sandbox(): Promise<{ readonly runner: StepRunner; readonly unpacker: Unpacker }>;
  download(url: URL): AsyncIterable<Buffer>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface Scope {
  readonly build: Build;
  readonly stage: Stage;
  readonly instruction: Instruction;
  /** Expands a word with the variables as they were before the instruction. */
  expand(word: string): string;
  /** Returns the expanded values of all of the instruction's flags with this name. */
  flags(name: string): readonly string[];
  /**
   * Returns the stage with this name or index, building it if necessary. If there is no such stage, the name is looked
   * up as an image.
   */
  stageNamed(name: string): Promise<Stage>;
}

/** The work of an instruction that changes files. It is skipped if the cache has the result. */
export interface LayerStep {
  /** The inputs of the cache key: everything that the result depends on, except the layers below. */
  readonly inputs: Iterable<unknown>;
  /** Yields the layer, or nothing if no file has changed. */
  make(log: (line: string) => void): AsyncIterable<Buffer>;
}

export function parseBoolean(name: string, text: string): boolean {
  if (!/^(?:true|false)$/i.test(text)) throw instructionError(`${name} must be true or false, not "${text}"`);
  return text.toLowerCase() === 'true';
}

export function parseMode(name: string, text: string): number {
  if (!/^0?[0-7]{1,4}$/.test(text)) throw instructionError(`${name} must be a mode such as 755, not "${text}"`);
  return Number.parseInt(text, 8);
}

const symbolicModes = /^[ugoa]*[-+=][rwxXst]*(?:,[ugoa]*[-+=][rwxXst]*)*$/;
const modeBits = { u: 0o4700, g: 0o2070, o: 0o1007, a: 0o7777, r: 0o444, w: 0o222, x: 0o111, s: 0o6000, t: 0o1000 };

/**
 * Parses a `--chmod` value, which is octal or symbolic as in chmod(1). Returns a function that computes a file's new
 * mode.
 */
export function parseModeChange(text: string): (node: FileNode) => number {
  if (!symbolicModes.test(text)) {
    const mode = parseMode('--chmod', text);
    return () => mode;
  }
  const bitsOf = (letters: string): number =>
    Object.entries(modeBits).reduce((all, [letter, bits]) => (letters.includes(letter) ? all | bits : all), 0);
  return ({ mode: old, children }) =>
    text.split(',').reduce((mode, clause) => {
      const [who, operator, what = ''] = clause.split(/([-+=])/);
      const mask = bitsOf(who || 'a');
      const bits = mask & bitsOf(children || old & modeBits.x ? what.replace('X', 'x') : what);
      return operator === '-' ? mode & ~bits : (operator === '=' ? mode & ~mask : mode) | bits;
    }, old);
}

export function parseCount(name: string, text: string): number {
  if (!/^\d{1,10}$/.test(text)) throw instructionError(`${name} must be a number, not "${text}"`);
  return Number(text);
}
