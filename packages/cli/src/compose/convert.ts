/**
 * Implements `flotilla compose convert`, which prints the project as standard Kubernetes manifests that need neither
 * Flotilla nor its compose add-on.
 */
import { OperatingError } from '@flotilla/base';
import { buildManifests } from '@flotilla/compose';
import { resolveServiceImage, projectNamespace, selectServices, translate } from '@flotilla/compose/project';
import { writeOutput } from './config.ts';
import { type Invocation, loadInvokedProject } from '@flotilla/compose/commands/session/load';
import { yamlText } from '../terminal/yaml-text.ts';

export async function convert(invocation: Invocation, flags: { readonly output?: string }): Promise<void> {
  const project = selectServices(await loadInvokedProject(invocation), invocation.services, { dependencies: true });
  const [hooked] = Object.entries(project.services).find(([, service]) => service.pre_start?.length) ?? [];
  if (hooked !== undefined)
    throw new OperatingError(
      'COMPOSE_INVALID',
      `service ${hooked} has pre_start hooks, which only \`compose up\` can run`,
    );
  const translation = translate(project, { sharesFiles: false });
  const manifests = buildManifests([...translation.services.values()]);
  const built = Object.entries(project.services).flatMap(([name, { build }]) =>
    build ? resolveServiceImage(project, name) : [],
  );
  const warnings = [
    ...translation.warnings,
    ...manifests.warnings,
    ...built.map((image) => `the cluster must be able to pull ${image}: build it, and push it to a registry`),
    ...translation.externals.map(({ kind, name }) => `the ${kind} ${name} is external, and must exist`),
  ];
  for (const warning of new Set(warnings)) invocation.report(`warning: ${warning}`);
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: projectNamespace(project) } };
  await writeOutput(
    [namespace, ...translation.objects, ...manifests.objects].map(yamlText).join('\n---\n'),
    flags,
    invocation,
  );
}
