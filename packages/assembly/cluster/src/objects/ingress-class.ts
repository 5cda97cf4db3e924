/** The default IngressClass. */
import { ingressClasses, ingressControllerName } from '@flotilla/api';
import type { WantedObject } from './wanted-objects.ts';

export const defaultIngressClass: WantedObject = {
  type: ingressClasses,
  object: {
    metadata: { name: 'flotilla', annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
    spec: { controller: ingressControllerName },
  },
  isEditable: true,
};
