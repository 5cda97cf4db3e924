/** The default IngressClass. It has a module of its own, because it loads the ingress controller. */
import { ingressClasses } from '@flotilla/api';
import { controllerName } from '@flotilla/ingress';
import type { WantedObject } from './wanted-objects.ts';

export const defaultIngressClass: WantedObject = {
  type: ingressClasses,
  object: {
    metadata: { name: 'flotilla', annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
    spec: { controller: controllerName },
  },
  isEditable: true,
};
