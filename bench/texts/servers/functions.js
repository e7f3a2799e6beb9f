import { yjsEffects } from '../../../packages/conflux/browser/yjs.js'

export const effects = yjsEffects()
