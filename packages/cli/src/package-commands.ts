/** Defines the commands that print something about the installed package. */
import { readFileSync } from 'node:fs';
import { packageFiles, readPackageVersion } from '@flotilla/cluster';
import type { Command } from 'commander';
import type { ProgramContext } from './terminal/context.ts';

export const versionLine = (): string => `flotilla ${readPackageVersion()} (Node ${process.version})`;

export function defineVersion(command: Command, { screen }: ProgramContext): void {
  command.action(() => screen.write(`${versionLine()}\n`));
}

export function defineEnvtest(command: Command, { screen }: ProgramContext): void {
  command.action(() => screen.write(`${packageFiles.envtest}\n`));
}

export function defineExample(command: Command, { screen }: ProgramContext): void {
  command.action(() => screen.write(readFileSync(packageFiles.example, 'utf8')));
}
