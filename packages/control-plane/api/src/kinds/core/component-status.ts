/** The health of the control plane's components. The server checks it on request, and stores nothing. */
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
    textColumn({ name: 'Status', description: 'Whether the component is at work.' }, (object) =>
      healthy(object)?.status === 'True' ? 'Healthy' : 'Unhealthy',
    ),
    textColumn(
      { name: 'Message', description: 'What the component answered.' },
      (object) => healthy(object)?.message ?? '',
    ),
    textColumn(
      { name: 'Error', description: 'Why the component could not be asked.' },
      (object) => healthy(object)?.error ?? '',
    ),
  ],
});
