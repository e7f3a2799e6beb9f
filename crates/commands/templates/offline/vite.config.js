import react from '@vitejs/plugin-react'
import { VitePWA } from 'vite-plugin-pwa'

// The service worker opens the built page without a network, and the manifest lets a phone install it.
const installable = VitePWA({
  registerType: 'autoUpdate',
  workbox: { navigateFallbackDenylist: [/^\/api\//] },
  manifest: {
    name: 'Checklist',
    short_name: 'Checklist',
    theme_color: '#1f6f50',
    icons: [{ src: 'icon.svg', sizes: 'any', type: 'image/svg+xml' }],
  },
})

export default { plugins: [react(), installable] }
