#!/bin/sh
# Stands in for a C compiler and an archiver. It only creates the empty archive that a build script expects.
for argument; do
  case $argument in *.a) : > "${argument#-out:}" ;; esac
done
