/**
 * Implements `flotilla doctor`, which checks this machine's features. For each missing feature, it prints what will not
 * work and the command that fixes it.
 */
import { OperatingError } from '@flotilla/base';
import { projectsDirectory } from '@flotilla/cluster';
import { checkLimitsAndFileSystems } from '@flotilla/local-cluster';
import { diagnoseMachine } from '@flotilla/local-cluster/doctor';
import type { ProgramContext } from '../terminal/context.ts';

/**
 * Checks this machine and prints the findings.
 * @throws OperatingError `SANDBOX_UNAVAILABLE` after printing them, if container images cannot run on this machine
 */
export async function runDoctor({ screen, env }: ProgramContext): Promise<void> {
  const { runsImages, findings } = await diagnoseMachine(env);
  const ofState = await checkLimitsAndFileSystems(projectsDirectory());
  screen.write(`${formatFindings({ ...findings, ...ofState })}\n\n`);
  if (!runsImages) throw new OperatingError('SANDBOX_UNAVAILABLE', 'a cluster starts here, but images will not run');
  screen.write('Images run on this machine.\n');
}

export function formatFindings(findings: Awaited<ReturnType<typeof diagnoseMachine>>['findings']): string {
  const lines = Object.entries(findings).flatMap(([subject, { found, lack }]) => {
    const head = `${subject}: ${found.replaceAll(/\s*\n\s*/g, '; ')}`;
    return lack ? [`!   ${head}`, `    ${lack.cost}`, ...lack.remedy.map((line) => `        ${line}`)] : `ok  ${head}`;
  });
  return lines.join('\n');
}
