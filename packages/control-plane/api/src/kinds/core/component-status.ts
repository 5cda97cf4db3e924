/**
 * Defines the ComponentStatus kind, which reports the health of the control plane's components. The API server checks
 * their health on each request, and stores nothing.
 */
import { nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import type { ComponentStatus } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';

function healthy({ conditions }: ComponentStatus): NonNullable<ComponentStatus['conditions']>[number] | undefined {
  return conditions?.find(({ type }) => type === 'Healthy');
}

export const componentStatuses = defineKind<ComponentStatus>({
  group: '',
  version: 'v1',
  kind: 'ComponentStatus',
  plural: 'componentstatuses',
  shortNames: ['cs'],
  namespaced: false,
  model: loadModel('core/v1', 'ComponentStatus'),
  nameRule: () => [],
  verbs: ['get', 'list'],
  deprecation: 'v1 ComponentStatus is deprecated in v1.19+',
  columns: [
    nameColumn,
    textColumn({ name: 'Status', description: 'Whether the component is healthy.' }, (object) =>
      healthy(object)?.status === 'True' ? 'Healthy' : 'Unhealthy',
    ),
    textColumn(
      { name: 'Message', description: "The response to the component's health check." },
      (object) => healthy(object)?.message ?? '',
    ),
    textColumn(
      { name: 'Error', description: "The error of the component's health check, if it failed." },
      (object) => healthy(object)?.error ?? '',
    ),
  ],
});
