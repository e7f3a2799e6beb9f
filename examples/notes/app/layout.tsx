import { type ReactNode, Suspense } from 'react'
import { Backend } from './Backend'
import { Problems } from './Problems'
// oxlint-disable-next-line import/no-unassigned-import
import './globals.css'

export const metadata = { title: 'Notes' }

export default function RootLayout({ children }: { children: ReactNode }) {
  return (
    <html lang="en">
      <body>
        <Backend>
          <Suspense>{children}</Suspense>
          <Problems />
        </Backend>
      </body>
    </html>
  )
}
