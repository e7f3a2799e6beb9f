import react from '@vitejs/plugin-react'
import { VitePWA } from 'vite-plugin-pwa'

// The service worker opens the page without a network, and the manifest lets a phone install it.
const installable = VitePWA({
  registerType: 'autoUpdate',
  workbox: { navigateFallbackDenylist: [/^\/api\//] },
  manifest: {
    name: 'Tracker',
    short_name: 'Tracker',
    theme_color: '#1d1f33',
    icons: [{ src: 'icon.svg', sizes: 'any', type: 'image/svg+xml' }],
  },
})

export default { plugins: [react(), installable] }
