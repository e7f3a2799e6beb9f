// React DOM looks for these globals when it loads, so import this file first.
import { JSDOM } from 'jsdom'

const { window } = new JSDOM('', { url: 'http://127.0.0.1', pretendToBeVisual: true })
Object.assign(globalThis, { window, document: window.document, IS_REACT_ACT_ENVIRONMENT: true })
globalThis.localStorage = window.localStorage

export const newElement = () => window.document.createElement('div')
