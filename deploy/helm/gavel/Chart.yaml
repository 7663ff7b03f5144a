apiVersion: v2
name: gavel
description: Coordinators of gavel, which commit transactions over several databases, all of it or none of it
type: application
version: 0.9.0
home: https://github.com/gavel-tx/gavel
